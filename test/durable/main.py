"""Starts the database, and runs one mode of run.sh."""
import os
import subprocess
import sys
from pathlib import Path

import auctions
import network
import server


def migrate_sample():
    """Takes rows of schema 1 through the migration, and sets them aside for a case of the suite."""
    server.query(Path(__file__).with_name('schema_1_rows.sql').read_text())
    server.migrate(2)
    for name in 'entities', 'replies':
        server.query(f'CREATE TABLE sample_{name} AS TABLE remora_durable_{name}; TRUNCATE remora_durable_{name}')


def main(mode, *arguments):
    os.environ['HOME'] = '/run'  # A VM that becomes a node writes a cookie there.
    network.create_switch()
    server.create()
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
