"""Starts the database, and runs one mode of run.sh."""
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import auctions
import database
import network
from hosts import apply_schema, erl, wait_until

SUITE_MODES = ('postgres', 'pgbouncer', 'scale')


def migrate_sample():
    """Takes rows of schema 1 through the migration, and sets them aside for a case of the suite."""
    database.apply('test/durable/schema_1_rows.sql')
    apply_schema(2)
    for name in 'entities', 'replies':
        database.query(f'CREATE TABLE sample_{name} AS TABLE remora_durable_{name}; TRUNCATE remora_durable_{name}')


def migrate_behind_a_reader():
    """All calls wait for as long as the migration does, so it must give up."""
    locks = "SELECT pid FROM pg_locks WHERE relation = 'remora_durable_entities'::regclass"
    with ThreadPoolExecutor() as pool:
        # The reader ends when the sequence is used, or else lets the migration pass after 20 s.
        database.query('CREATE SEQUENCE reader')
        pool.submit(database.query, """DO $$ BEGIN
            PERFORM FROM remora_durable_entities;
            FOR i IN 1..400 LOOP EXIT WHEN is_called FROM reader; PERFORM pg_sleep(0.05); END LOOP;
            END $$""")
        wait_until('the reader has its lock', lambda: database.query(locks))
        failure = pool.submit(apply_schema, 2).exception()
        database.query("SELECT nextval('reader')")
    if not isinstance(failure, subprocess.CalledProcessError):
        raise AssertionError('2.sql has waited for a reader')


def create_schema(mode):
    if mode == 'recommended':
        return database.migrate(os.environ['REMORA_BIN'], '--lease', 'auction', '--durable')
    apply_schema(1)
    if mode == 'postgres':
        migrate_behind_a_reader()
    migrate_sample()
    if mode in auctions.PLAYS:  # The other modes run `remora migrate` themselves.
        apply_schema(3)


def main(mode, *arguments):
    os.environ['HOME'] = '/run'  # A VM that becomes a node writes a cookie there.
    network.create_switch()
    # Most modes keep the data on a disk, so that commits cost what they do for users. The test of
    # connections saves that time. The suite counts commits and restarts, and a busy disk would add
    # both by holding up a statement for seconds.
    is_in_memory = mode == 'recommended' or mode in SUITE_MODES
    directory = '/run/postgres' if is_in_memory else os.environ['TMPDIR']
    database.create(Path(directory), is_pooled=mode in ('pgbouncer', 'pooled'))
    create_schema(mode)
    if mode in auctions.PLAYS:
        return auctions.run(mode, *map(int, arguments))
    os.environ.update(database.superuser_environment())  # The cases alter tables and end sessions.
    if mode == 'bench':
        return subprocess.call(erl('-s', 'durable_bench', 'main', '-s', 'init', 'stop'))
    if mode not in SUITE_MODES:
        raise ValueError(f'unknown mode {mode}')
    cases = [*arguments, *os.environ.get('REMORA_CASE', '').split()]
    os.environ['DURABLE_SAMPLES'] = str(Path(__file__).resolve().parent)
    suite = 'scale' if mode == 'scale' else 'postgres'
    return subprocess.call(erl('-s', 'durable_runner', '-extra', suite, *cases))


if __name__ == '__main__':
    sys.exit(main(*sys.argv[1:]))
