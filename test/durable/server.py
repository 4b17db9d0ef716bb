"""PostgreSQL with the package's schema, and PgBouncer. Only the hosts of this run can reach them."""
import os
import shutil
import socket
import subprocess
import time
from collections import namedtuple
from pathlib import Path

import network

ROOT = Path(__file__).resolve().parents[2]
ADDRESS = network.address(network.DATABASE)
PORT = 5432
POOLER_PORT = 6432
DATA = Path(os.environ['TMPDIR'])  # It is on a disk, so that commits cost what they do for users.

Instance = namedtuple('Instance', ['data', 'port'])
INSTANCES = [Instance(DATA / 'first', PORT), Instance(DATA / 'second', PORT + 1)]
primary = INSTANCES[0]


def create():
    """The database has schema 1."""
    shutil.chown(DATA, 'postgres')
    run('initdb', '--auth=trust', '--no-sync', '--encoding=UTF8')
    start()
    admit(['samenet'])
    query((ROOT / 'test/chaos/app/accounts.sql').read_text())
    migrate(1)


def migrate(number):
    query((ROOT / f'erl/durable/priv/schema/{number}.sql').read_text())


def admit(sources):
    """The harness itself always gets in, through the socket."""
    hosts = [f'host all postgres {each if each == "samenet" else each + "/32"} trust' for each in sources]
    rules = ['local all all trust', 'local replication all trust', *hosts, '']
    (primary.data / 'pg_hba.conf').write_text('\n'.join(rules))
    run('pg_ctl', 'reload')


def start(instance=None):
    data, port = instance or primary
    options = f'-h {ADDRESS} -p {port} -k {DATA} -c dynamic_shared_memory_type=mmap'
    run('pg_ctl', 'start', '--pgdata', data, '--wait', '--timeout=300', '--log', DATA / 'log', '--options', options)


def crash():
    run('pg_ctl', 'stop', '--wait', '--mode=immediate')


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
    return run('psql', '--no-psqlrc', '--no-align', '--tuples-only', '--command', sql).split()


def erl(*arguments, port=PORT, first_beams=()):
    """Returns the command line of a VM that uses this server."""
    return ['erl', '+Bd', '-noinput', '+sbwt', 'none', '+sbwtdcpu', 'none', '+sbwtdio', 'none',
            '-pa', *first_beams, '-pz', *os.environ['BEAMS'].split(), '-database', ADDRESS, str(port), *arguments]


def run(program, *arguments):
    """Runs one of PostgreSQL's programs on the primary."""
    path = max(Path('/usr/lib/postgresql').glob('*/bin/initdb')).with_name(program)
    env = {'PGDATA': primary.data, 'PGHOST': DATA, 'PGPORT': str(primary.port)}
    return subprocess.run([path, *arguments], user='postgres', cwd=DATA, env=env, check=True,
                          stdout=subprocess.PIPE, text=True).stdout
