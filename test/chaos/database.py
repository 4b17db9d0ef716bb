"""The database of a run, on the switch and under a name. Its servers end with the run's process namespace."""
import subprocess
from pathlib import Path

import network
import postgres

ROOT = Path(__file__).resolve().parents[2]
NAME = 'database.test'
ADDRESS = network.address(network.DATABASE)
PORT = 5432
POOLER_PORT = 6432
HOSTS_FILE = Path('/run/hosts')  # The run has its own mounts, and its own /run.

primary = None
_port = PORT
_url = None


def create(directory, is_pooled=False):
    """The application's role may create tables, and use those of the superuser."""
    global primary, _port, _url
    point_name_at(ADDRESS)
    subprocess.run(['mount', '--bind', HOSTS_FILE, '/etc/hosts'], check=True)
    primary = postgres.Server(directory, PORT, ADDRESS, NAME)
    primary.create()
    query('GRANT CREATE ON SCHEMA public TO app; '
          'ALTER DEFAULT PRIVILEGES GRANT SELECT, INSERT, UPDATE, DELETE ON TABLES TO app')
    apply('test/chaos/app/accounts.sql')
    if is_pooled:
        _port = POOLER_PORT
        primary.start_pooler(_port)
    _url = primary.url(_port)


def point_name_at(address):
    others = [line for line in Path('/etc/hosts').read_text().splitlines() if NAME not in line]
    HOSTS_FILE.write_text('\n'.join([*others, f'{address} {NAME}', '']))


def environment():
    """An application logs in with TLS and SCRAM."""
    return {'DATABASE_URL': _url}


def superuser_environment():
    return {'DATABASE_URL': f'postgres://postgres@{ADDRESS}:{_port}/postgres?sslmode=disable'}


def flags():
    """Drivers that take no URL log in here as the superuser."""
    return ['-database', ADDRESS, str(_port)]


def migrate(program, *flags):
    subprocess.run([program, 'migrate', *flags], env=environment(), check=True, stdout=subprocess.DEVNULL)


def apply(path):
    query((ROOT / path).read_text())


def query(sql):
    return primary.query(sql)
