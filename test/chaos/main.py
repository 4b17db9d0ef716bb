"""The command line of the chaos test. run.sh starts it inside the namespaces that isolate it."""
import argparse
import itertools
import os
import shlex
import shutil
import sys
import tempfile
import time
import traceback
from pathlib import Path

import comparison
import comparison_faults
import schedule
import script
import self_test
import survival
import survival_day
import survival_faults
from checker import Checker
from cluster import Cluster
from comparison_verdict import MODES
from deploys import Deploys
from report import Report
from settings import Settings
from steps import Steps

LOG_ROOT = Path(__file__).resolve().parents[2] / 'build' / 'chaos'
PARTS = {'single': comparison_faults.FAULTS, 'survival': [*survival_faults.FAULTS, *survival_day.FAULTS]}
FAULTS = [fault for faults in PARTS.values() for fault in faults]


def names_from(choices, groups):
    """Returns the type of an option that lists some of the choices, or groups of them."""
    def parse(text):
        names = [name for word in text.split(',') for name in groups.get(word, [word])]
        if not set(names) <= set(choices):
            raise argparse.ArgumentTypeError(f'choose from {",".join([*groups, *choices])}')
        return [name for name in choices if name in names]
    return parse


def argument_parser():
    parser = argparse.ArgumentParser(prog='test/chaos/run.sh', allow_abbrev=False)
    mode = parser.add_mutually_exclusive_group(required=True)
    mode.add_argument('--seed', type=int, help='play the random faults of this seed')
    mode.add_argument('--script', type=Path, metavar='FILE', help='play these steps, one per line; see steps.py')
    mode.add_argument('--self-test', action='store_true', help='plant errors, all of which the checkers must report')
    mode.add_argument('--deploys', type=int, metavar='N', help='play N rolling deploys; see deploys.py')
    mode.add_argument('--compare', type=int, metavar='SEED', help='compare remora with plain OTP; see comparison.py')
    length = parser.add_mutually_exclusive_group()
    length.add_argument('--minutes', type=float, default=5, help='with --seed: start no round after this time (5)')
    length.add_argument('--rounds', type=int, help='with --seed: play this many rounds')
    for option, choices, groups in ('--faults', FAULTS, PARTS), ('--modes', MODES, {}):
        parser.add_argument(option, type=names_from(choices, groups), default=list(choices), metavar='A,B',
                            help=f'with --compare: some of {", ".join([*groups, *choices])} (all)')
    parser.add_argument('--repeats', type=int, default=1, help='with --compare: runs of each fault in each mode (1)')
    parser.add_argument('--set', action='append', default=[], metavar='NAME=VALUE', help='see settings.py')
    return parser


def read_plan(options):
    """Returns the settings and the lines of the script. A mistake in them raises before any VM has started."""
    if options.compare is not None:
        settings = comparison.settings_for(options.compare)
    else:
        settings = Settings() if options.seed is None else schedule.settings_for(options.seed)
    lines = script.read(options.script, settings) if options.script else []
    for assignment in options.set:
        name, _, value = assignment.partition('=')
        settings.set(name, value)
    if options.deploys and settings.arbiter == 'voters' and (settings.accounts or settings.splits):
        raise ValueError('named voters cannot get new names; set another arbiter, or accounts=0 and splits=0')
    return settings, lines


def play_script(steps, lines, report):
    """Stops at the first failure, because a broken cluster would fail every later check too."""
    for line in ['start', 'quiet', *lines]:
        steps.play(line)
        if line.startswith(('quiet', 'expect')) and not report.end_case(line):
            return


def play_seed(steps, settings, options, report):
    deadline = time.monotonic() + 60 * options.minutes
    steps.play('start', 'quiet')
    report.end_case('the cluster forms')
    for lines in itertools.islice(schedule.rounds(settings), options.rounds):
        findings_before = report.findings.total()
        report.counts['rounds'] += 1
        steps.play(*lines)
        is_last = report.counts['rounds'] == options.rounds if options.rounds else time.monotonic() >= deadline
        if report.findings.total() > findings_before and not is_last:
            steps.play('kill_both', 'start', 'quiet')  # Otherwise the damage would fail every later round too.
        report.end_case(f'round {report.counts["rounds"]}')
        if is_last:
            return


def play_comparison(cluster, options, report):
    """The day comes last, because it adds hosts."""
    for known, play_part in ((comparison_faults.FAULTS, comparison.play), (survival_faults.FAULTS, survival.play),
                             (survival_day.FAULTS, survival_day.play)):
        if faults := [fault for fault in options.faults if fault in known]:
            play_part(cluster, report, faults, options.modes, options.repeats)
    report.end_case('no VM exits by itself')


def play(options, settings, lines, log_dir, report):
    report.say(settings)
    if options.deploys:
        node_file = log_dir / 'nodes'
        return Deploys(Cluster(settings, log_dir, report, node_file), node_file, report).play(options.deploys)
    cluster = Cluster(settings, log_dir, report)
    for _ in range(settings.hosts):
        cluster.add_host()
    if options.compare is not None:
        return play_comparison(cluster, options, report)
    checker = Checker(cluster, report)
    steps = Steps(cluster, checker, report)
    if options.self_test:
        return self_test.run(steps, report)
    if options.script:
        play_script(steps, lines, report)
    else:
        play_seed(steps, settings, options, report)
    checker.finish()
    report.end_case('the logs and resources at the end')


def repeat_command(options, report):
    """A seed is repeated by its number of rounds, because the rounds that fit into some minutes vary."""
    words = [f'REMORA_BIN={os.environ["CHAOS_PROGRAM"]}'] if os.environ.get('REMORA_BIN') else []
    words.append('test/chaos/run.sh')
    if options.seed is None:
        return shlex.join(words + sys.argv[1:])
    words += ['--seed', str(options.seed), '--rounds', str(report.counts['rounds'])]
    return shlex.join(words + [f'--set={assignment}' for assignment in options.set])


def main():
    parser = argument_parser()
    options = parser.parse_args()
    if 'CHAOS_EBIN' not in os.environ:
        parser.error('start the test with run.sh, which isolates it from the network of this machine')
    try:
        settings, lines = read_plan(options)
    except (OSError, ValueError) as error:
        parser.error(str(error))

    LOG_ROOT.mkdir(parents=True, exist_ok=True)
    log_dir = Path(tempfile.mkdtemp(prefix=time.strftime('%Y%m%d-%H%M%S-'), dir=LOG_ROOT))
    report = Report(log_dir / 'output')
    try:
        play(options, settings, lines, log_dir, report)
    except Exception:
        report.write(traceback.format_exc())
        report.case('the harness runs to its end', passed=False)

    report.write_totals()
    if report.failed:
        report.write(f'The logs are in {log_dir}. To repeat the run:\n  {repeat_command(options, report)}')
    else:
        shutil.rmtree(log_dir, ignore_errors=True)
    report.write(f'{report.passed} passed, {report.failed} failed')
    return 1 if report.failed else 0


if __name__ == '__main__':
    sys.exit(main())
