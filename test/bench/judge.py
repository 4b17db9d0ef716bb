"""judge.py RESULTS [LIMITS]: compares the results of the benchmarks with their targets and floors.

Each line of RESULTS is `MEASURE WAY VALUE`, and limits.txt explains its own lines. The exit status is 1 if a result is
beyond its floor or has no limits, and with BENCH_STRICT also if it misses its target.
"""
import collections
import operator
import os
import sys
from pathlib import Path

SENSES = {'<=': operator.le, '>=': operator.ge}


def rows(path):
    lines = (line.split('#')[0].split() for line in Path(path).read_text().splitlines())
    return [words for words in lines if words]


def judge(results: dict[tuple[str, str], float], limit: list[str]) -> tuple[float | None, str]:
    """Returns the value or ratio that was found, and its verdict."""
    measure, way, against, sense, target, floor = limit
    other = tuple(against.split(':')) if ':' in against else (measure, against)
    if against != '-' and other not in results:
        return None, 'skipped'
    found = results[measure, way] / (1 if against == '-' else results[other])
    if not SENSES[sense](found, float(floor)):
        return found, 'FAILED'
    return found, 'ok' if SENSES[sense](found, float(target)) else 'missed'


def main(results_file: str, limits_file: str = str(Path(__file__).with_name('limits.txt'))) -> int:
    results = {(measure, way): float(value) for measure, way, value in rows(results_file)}
    limits = [limit for limit in rows(limits_file) if (limit[0], limit[1]) in results]
    line = '{:34} {:18} {:24} {:>10} {:>10} {:>10}  {}'.format
    print(line('measure', 'of', 'against', 'found', 'target', 'floor', ''))
    verdicts = collections.Counter()
    for limit in limits:
        measure, way, against, sense, target, floor = limit
        found, verdict = judge(results, limit)
        shown = '-' if found is None else f'{found:.2f}'
        print(line(measure, way, against, shown, f'{sense} {target}', f'{sense} {floor}', verdict))
        verdicts[verdict] += 1
    for measure in sorted({measure for measure, _ in results} - {limit[0] for limit in limits}):
        print(f'FAILED  {measure} has no target and floor in limits.txt')
        verdicts['FAILED'] += 1
    print('{ok} ok, {missed} missed, {skipped} skipped, {FAILED} failed'.format_map(verdicts))
    is_strict = os.environ.get('BENCH_STRICT', '') != ''
    return int(not results or verdicts['FAILED'] > 0 or (is_strict and verdicts['missed'] > 0))


if __name__ == '__main__':
    sys.exit(main(*sys.argv[1:]))
