"""Reads a script: one step of steps.py per line, `set NAME VALUE` for a setting, and `#` before a comment line."""
from steps import parse_step


def read(path, settings):
    """Returns the steps, and applies the script's settings, which hold for the whole run."""
    steps = []
    for number, line in enumerate(map(str.strip, path.read_text().splitlines()), start=1):
        try:
            if line.startswith('set '):
                _, name, value = line.split()
                settings.set(name, value)
            elif line and not line.startswith('#'):
                parse_step(line)
                steps.append(line)
        except ValueError as error:
            raise ValueError(f'{path}:{number}: {error}') from None
    return steps
