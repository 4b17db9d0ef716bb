"""PostgreSQL with the package's schema, and PgBouncer. Only the hosts of this run can reach them."""
import os
import shutil
import socket
import subprocess
import time
from pathlib import Path

import network

ROOT = Path(__file__).resolve().parents[2]
ADDRESS = network.address(network.DATABASE)
PORT = 5432
POOLER_PORT = 6432
DATA = Path(os.environ['TMPDIR'])  # It is on a disk, so that commits cost what they do for users.


def create():
    shutil.chown(DATA, 'postgres')
    _run('initdb', '--auth=trust', '--no-sync', '--encoding=UTF8')
    (DATA / 'pg_hba.conf').write_text('host all postgres samenet trust\n')
    start()
    for schema in 'erl/durable/priv/schema/1.sql', 'test/chaos/app/accounts.sql':
        query((ROOT / schema).read_text())


def start():
    options = f'-h {ADDRESS} -k {DATA} -c dynamic_shared_memory_type=mmap'
    _run('pg_ctl', 'start', '--wait', '--timeout=300', '--log', DATA / 'log', '--options', options)


def crash():
    _run('pg_ctl', 'stop', '--wait', '--mode=immediate')


def start_pooler():
    """Each transaction gets the next connection, and finds nothing of the one before."""
    config = DATA / 'pgbouncer.ini'
    config.write_text('\n'.join([
        '[databases]', f'postgres = host={ADDRESS} user=postgres',
        '[pgbouncer]', f'listen_addr = {ADDRESS}', f'listen_port = {POOLER_PORT}', 'unix_socket_dir =',
        'auth_type = any', 'pool_mode = transaction', 'server_round_robin = 1', 'server_reset_query_always = 1']))
    pooler = subprocess.Popen(['/usr/sbin/pgbouncer', '--quiet', config], user='postgres')
    while pooler.poll() is None:
        with socket.socket() as probe:
            if probe.connect_ex((ADDRESS, POOLER_PORT)) == 0:
                return
        time.sleep(0.05)
    raise RuntimeError('PgBouncer did not start')


def query(sql):
    return _run('psql', '--no-psqlrc', '--host', ADDRESS, '--no-align', '--tuples-only', '--command', sql).split()


def erl(*arguments, port=PORT):
    """Returns the command line of a VM that uses this server."""
    return ['erl', '+Bd', '-noinput', '+sbwt', 'none', '+sbwtdcpu', 'none', '+sbwtdio', 'none',
            '-pa', *os.environ['BEAMS'].split(), '-database', ADDRESS, str(port), *arguments]


def _run(program, *arguments):
    path = max(Path('/usr/lib/postgresql').glob('*/bin/initdb')).with_name(program)
    return subprocess.run([path, *arguments], user='postgres', cwd=DATA, env={'PGDATA': DATA}, check=True,
                          stdout=subprocess.PIPE, text=True).stdout
