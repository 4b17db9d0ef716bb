"""A PostgreSQL server for one run. It needs no password, because only the hosts of this run can reach it."""
import json
import shutil
import subprocess
from pathlib import Path

import network

ADDRESS = network.address(network.DATABASE)
DATA = Path('/run/postgres')  # run.sh has mounted a /run of its own.
SCHEMAS = Path(__file__).parent / 'app' / 'accounts.sql', Path(__file__).parents[2] / 'priv' / 'lease' / '1.sql'


def start():
    """The server ends with the run's process namespace. Its shared memory is in DATA, so it leaves nothing behind."""
    DATA.mkdir()
    shutil.chown(DATA, 'postgres')
    _run('initdb', '--auth=trust', '--no-sync', '--encoding=UTF8')
    (DATA / 'pg_hba.conf').write_text('host all postgres samenet trust\n')
    options = f'-h {ADDRESS} -k {DATA} -c dynamic_shared_memory_type=mmap'
    _run('pg_ctl', 'start', '--wait', '--log', DATA / 'log', '--options', options)
    for schema in SCHEMAS:
        _query(schema.read_text())


def balances():
    return json.loads(_query("SELECT coalesce(json_object_agg(name, balance), '{}') FROM accounts"))


def _query(sql):
    return _run('psql', '--no-psqlrc', '--host', ADDRESS, '--no-align', '--tuples-only', '--command', sql)


def _run(program, *arguments):
    installed = sorted(Path('/usr/lib/postgresql').glob('*/bin/initdb'))
    if not installed:
        raise FileNotFoundError('PostgreSQL is not installed; run `.ci/deps chaos`')
    return subprocess.run([installed[-1].with_name(program), *arguments], user='postgres', cwd=DATA,
                          env={'PGDATA': DATA}, check=True, stdout=subprocess.PIPE, text=True).stdout
