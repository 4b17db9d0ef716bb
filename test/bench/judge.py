"""judge.py RESULTS [LIMITS]: compares the results of the benchmarks with their targets and floors.

Each line of RESULTS is `MEASURE WAY VALUE`, and limits.txt explains its own lines. The exit status is 1 if a result is
beyond its floor, has no limits or is missing, and with BENCH_STRICT also if it misses its target.
BENCH_COMPLETE lists the parts that must have all their results. By default, all must.
"""
import collections
import operator
import os
import sys
from pathlib import Path

SENSES = {'<=': operator.le, '>=': operator.ge}
OPTIONAL_PEERS = {'syn'}


def rows(path):
    lines = (line.split('#')[0].split() for line in Path(path).read_text().splitlines())
    return [words for words in lines if words]


def expected_limits(path: str, results: dict[tuple[str, str], float]) -> list[list[str]]:
    complete = os.environ.get('BENCH_COMPLETE')
    part, limits = '', []
    for row in rows(path):
        if len(row) == 1:
            part = row[0].strip('[]')
        elif complete is None or part in complete.split() or (row[0], row[1]) in results:
            limits.append(row)
    return limits


def judge(results: dict[tuple[str, str], float], limit: list[str]) -> tuple[float | None, str]:
    """Returns the value or ratio that was found, and its verdict."""
    measure, way, against, sense, target, *floor = limit
    other = tuple(against.split(':')) if ':' in against else (measure, against)
    if (measure, way) not in results:
        return None, 'FAILED'
    if against != '-' and other not in results:
        return None, 'skipped' if against in OPTIONAL_PEERS else 'FAILED'
    found = results[measure, way] / (1 if against == '-' else results[other])
    if floor and not SENSES[sense](found, float(floor[0])):
        return found, 'FAILED'
    return found, 'ok' if SENSES[sense](found, float(target)) else 'missed'


def main(results_file: str, limits_file: str = str(Path(__file__).with_name('limits.txt'))) -> int:
    results = {(measure, way): float(value) for measure, way, value in rows(results_file)}
    limits = expected_limits(limits_file, results)
    line = '{:34} {:18} {:24} {:>10} {:>10} {:>10}  {}'.format
    print(line('measure', 'of', 'against', 'found', 'target', 'floor', ''))
    verdicts = collections.Counter()
    for limit in limits:
        measure, way, against, sense, target, *floor = limit
        found, verdict = judge(results, limit)
        shown = 'missing' if found is None else f'{found:.2f}'
        print(line(measure, way, against, shown, f'{sense} {target}', f'{sense} {floor[0]}' if floor else '', verdict))
        verdicts[verdict] += 1
    for measure in sorted({measure for measure, _ in results} - {limit[0] for limit in limits}):
        print(f'FAILED  {measure} has no target and floor in limits.txt')
        verdicts['FAILED'] += 1
    print('{ok} ok, {missed} missed, {skipped} skipped, {FAILED} failed'.format_map(verdicts))
    is_strict = os.environ.get('BENCH_STRICT', '') != ''
    return int(not results or verdicts['FAILED'] > 0 or (is_strict and verdicts['missed'] > 0))


if __name__ == '__main__':
    sys.exit(main(*sys.argv[1:]))
