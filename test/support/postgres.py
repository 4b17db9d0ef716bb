"""Runs Debian's PostgreSQL and PgBouncer for every test that needs them. It needs root, to run them as `postgres`.

The superuser `postgres` is trusted. Every other role logs in with SCRAM. The role `app` begins without any rights.

    postgres.py DIRECTORY PORT METHOD [ARGUMENT...]

calls a method of a server on loopback, and prints the result. test/beam/postgres_server.erl uses that.
"""
import contextlib
import os
import shutil
import signal
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

PASSWORD = 'secret-of-the-app'


@dataclass
class Server:
    directory: Path  # It has the Unix socket, the log and the data.
    port: int
    addresses: str = '127.0.0.1,::1'
    name: str = 'localhost'  # The certificate is valid for this name alone.

    @property
    def data(self):
        return self.directory / 'data'

    @property
    def certificate(self):
        """It is self-signed, so it is also the clients' CA."""
        return self.directory / 'server.crt'

    def url(self, port=None):
        return (f'postgres://app:{PASSWORD}@{self.name}:{port or self.port}/postgres'
                f'?sslmode=verify-full&sslrootcert={self.certificate}')

    def create(self):
        self._make_directory()
        self.run('initdb', '--auth=trust', '--no-sync', '--encoding=UTF8')
        self.run('openssl', 'genpkey', '-algorithm', 'EC', '-pkeyopt', 'ec_paramgen_curve:P-256', '-out', 'server.key')
        self.run('openssl', 'req', '-x509', '-key', 'server.key', '-out', self.certificate,
                 '-subj', f'/CN={self.name}', '-addext', f'subjectAltName=DNS:{self.name}')
        # With its shared memory in the directory, a server that is killed leaves nothing elsewhere.
        with (self.data / 'postgresql.conf').open('a') as settings:
            print('dynamic_shared_memory_type = mmap', 'ssl = on', f"ssl_cert_file = '{self.certificate}'",
                  f"ssl_key_file = '{self.directory}/server.key'", sep='\n', file=settings)
        self._write_rules(['samenet'])
        self.start()
        self.query(f"CREATE ROLE app LOGIN PASSWORD '{PASSWORD}'")

    def follow(self, primary):
        """Starts as a streaming replica, with the primary's settings and certificate."""
        self._make_directory()
        shutil.rmtree(self.data, ignore_errors=True)
        primary.run('pg_basebackup', '--pgdata', self.data, '--write-recovery-conf', '--checkpoint=fast', '--no-sync')
        self.start()

    def start(self, sockets=None):
        self.run('pg_ctl', 'start', '--wait', '--timeout=300', '--log=log',
                 '--options', f'-h {self.addresses} -k {sockets or self.directory}')

    def stop(self, mode='fast'):
        self.run('pg_ctl', 'stop', '--wait', '--timeout=300', f'--mode={mode}')

    def crash(self):
        self.stop('immediate')

    def restart_for(self, seconds):
        """Keeps the socket, which the pooler uses, away for this long. Returns 'late' if the restart took longer."""
        end = time.monotonic() + float(seconds)
        socket = self.directory / f'.s.PGSQL.{self.port}'
        self.stop()
        socket.unlink(missing_ok=True)
        self.start(sockets=self.data)
        left = end - time.monotonic()
        time.sleep(max(left, 0))
        socket.symlink_to(self.data / socket.name)
        return 'in_time' if left > 0 else 'late'

    def remove(self):
        with contextlib.suppress(FileNotFoundError):
            os.kill(int((self.directory / 'pooler.pid').read_text()), signal.SIGKILL)
        if (self.data / 'postmaster.pid').exists():
            self.crash()
        shutil.rmtree(self.directory)

    def admit(self, *sources):
        """Each source is an address of pg_hba.conf. `query` always gets in, through the socket."""
        self._write_rules(sources)
        self.run('pg_ctl', 'reload')

    def start_pooler(self, port):
        """Each transaction gets the next connection, and finds nothing of the one before.

        Under the name `session`, the same database is pooled in session mode."""
        (self.directory / 'pooler.users').write_text(f'"postgres" ""\n"app" "{PASSWORD}"\n')
        (self.directory / 'pooler.rules').write_text(_host_rules(['0.0.0.0/0', '::/0']))
        (self.directory / 'pooler.ini').write_text('\n'.join([
            '[databases]', f'postgres = host={self.directory} port={self.port}',
            f'session = host={self.directory} port={self.port} dbname=postgres pool_mode=session',
            '[pgbouncer]', f'listen_addr = {self.addresses}', f'listen_port = {port}',
            f'unix_socket_dir = {self.directory}', 'pidfile = pooler.pid', 'logfile = pooler.log',
            'auth_type = hba', 'auth_hba_file = pooler.rules', 'auth_file = pooler.users',
            'client_tls_sslmode = allow', 'client_tls_cert_file = server.crt', 'client_tls_key_file = server.key',
            'pool_mode = transaction', 'server_round_robin = 1', 'server_reset_query_always = 1',
            # By default it waits 15 s after a failed connection, which is longer than a lease lasts.
            'server_login_retry = 1']))
        self.run('pgbouncer', '--daemon', '--quiet', 'pooler.ini')
        self.run('timeout', '300', 'sh', '-c', f'until pg_isready --port={port}; do sleep 0.05; done')

    def query(self, sql):
        """Runs the statements as the superuser, in one transaction, and returns a line for each row."""
        return self.run('psql', '--no-psqlrc', '--quiet', '--no-align', '--tuples-only', '--command', sql).strip()

    def run(self, *command):
        installed = sorted(Path('/usr/lib/postgresql').glob('*/bin/initdb'))
        if not installed:
            raise FileNotFoundError('PostgreSQL is not installed; run `.ci/deps chaos`')
        env = {'PATH': f'{installed[-1].parent}:/usr/sbin:/usr/bin:/bin',
               'PGDATA': self.data, 'PGHOST': self.directory, 'PGPORT': str(self.port)}
        return subprocess.check_output(command, user='postgres', cwd=self.directory, env=env, text=True)

    def _make_directory(self):
        self.directory.mkdir(exist_ok=True)
        shutil.chown(self.directory, 'postgres')

    def _write_rules(self, sources):
        local = 'local all,replication postgres trust\nlocal all all scram-sha-256\n'
        (self.data / 'pg_hba.conf').write_text(local + _host_rules(sources))


def _host_rules(sources):
    return ''.join(f'host all postgres {source} trust\nhost all all {source} scram-sha-256\n' for source in sources)


def main(directory, port, method, *arguments):
    print(getattr(Server(Path(directory), int(port)), method)(*arguments) or '', end='')


if __name__ == '__main__':
    main(*sys.argv[1:])
