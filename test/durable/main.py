"""Starts the database, and runs one mode of run.sh."""
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import auctions
import network
import server
from hosts import wait_until


def migrate_sample():
    """Takes rows of schema 1 through the migration, and sets them aside for a case of the suite."""
    server.query(Path(__file__).with_name('schema_1_rows.sql').read_text())
    server.migrate(2)
    for name in 'entities', 'replies':
        server.query(f'CREATE TABLE sample_{name} AS TABLE remora_durable_{name}; TRUNCATE remora_durable_{name}')


def migrate_behind_a_reader():
    """All calls wait for as long as the migration does, so it must give up."""
    locks = "SELECT pid FROM pg_locks WHERE relation = 'remora_durable_entities'::regclass"
    with ThreadPoolExecutor() as pool:
        # The reader ends when the sequence is used, or else lets the migration pass after 20 s.
        server.query('CREATE SEQUENCE reader')
        pool.submit(server.query, """DO $$ BEGIN
            PERFORM FROM remora_durable_entities;
            FOR i IN 1..400 LOOP EXIT WHEN is_called FROM reader; PERFORM pg_sleep(0.05); END LOOP;
            END $$""")
        wait_until('the reader has its lock', lambda: server.query(locks))
        failure = pool.submit(server.migrate, 2).exception()
        server.query("SELECT nextval('reader')")
    if not isinstance(failure, subprocess.CalledProcessError):
        raise AssertionError('2.sql has waited for a reader')


def main(mode, *arguments):
    os.environ['HOME'] = '/run'  # A VM that becomes a node writes a cookie there.
    network.create_switch()
    server.create()
    if mode == 'postgres':
        migrate_behind_a_reader()
    if mode != 'upgrade':
        migrate_sample()
    if mode in auctions.PLAYS:
        return auctions.run(mode, *map(int, arguments))
    if mode == 'bench':
        return subprocess.call(server.erl('-s', 'durable_bench', 'main', '-s', 'init', 'stop'))
    port = {'postgres': server.PORT, 'pgbouncer': server.POOLER_PORT}[mode]
    if mode == 'pgbouncer':
        server.start_pooler()
    cases = [*arguments, *os.environ.get('REMORA_CASE', '').split()]
    return subprocess.call(server.erl('-s', 'durable_runner', '-extra', 'postgres', *cases, port=port))


if __name__ == '__main__':
    sys.exit(main(*sys.argv[1:]))
