"""Delays a write of an account until its successor has acknowledged deposits. No step depends on timing."""
KEY = '<<"1">>'  # app/chaos_account.erl keeps this account running.


def play(cluster, fault, condition):
    """The fault is `pause`, after which the token is greater, or `crash`, after which it is the same."""
    def repeat_until(host, expression):
        if not cluster.wait_until(lambda: host.ask(expression) is True):
            raise TimeoutError(f'{expression} is still not true on {host.name}')

    def must(host, expression):
        if (value := host.ask(expression)) is not True:
            raise RuntimeError(f'{expression} gives {value} on {host.name}')

    deposit = f'element(1, chaos_teller:deposit({KEY})) =:= ok'
    account = f'element(2, remora_entity:whereis(accounts, {KEY}))'
    repeat_until(cluster.hosts[0], deposit)
    owner = cluster.host_of(cluster.hosts[0].ask(account))
    teller = cluster.others([owner])[0]

    must(owner, f'register(old_account, {account})')
    must(owner, f'database:stall_write({KEY}, {condition}, fun() -> {deposit} end)')
    {'pause': owner.pause_vm, 'crash': lambda: must(owner, 'exit(whereis(old_account), kill)')}[fault]()
    # The late write stores the same balance as the first of these deposits, so it would erase the second.
    for _ in range(2):
        repeat_until(teller, deposit)
    owner.resume()
    repeat_until(owner, 'whereis(old_account) =:= undefined')
    must(owner, 'database:finish_stalled_write()')
