"""Starts the database, and runs one mode of run.sh."""
import os
import subprocess
import sys

import auctions
import network
import server


def main(mode, *arguments):
    os.environ['HOME'] = '/run'  # A VM that becomes a node writes a cookie there.
    network.create_switch()
    server.create(schemas=[1] if mode == 'upgrade' else [1, 2])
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
