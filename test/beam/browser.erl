%% browser: a headless Chromium that a suite drives, by test/support/browser.mjs.
-module(browser).
-export([open/1, open/2, run/2, await/3, shot/4, errors/1, close/1]).
-export([press/2, type/3, click/3, add_window/1]).

-define(WAIT, 60_000).

open(Url) -> open(Url, []).
%% Through: a command that starts it elsewhere, as on another host.
open(Url, Through) ->
    Script = filename:join([filename:dirname(filename:dirname(filename:absname(remora_ct:remora_program()))),
                            "test", "support", "browser.mjs"]),
    [Program | Args] = Through ++ [os:find_executable("node"), Script, Url],
    open_port({spawn_executable, Program}, [{args, Args}, {line, 1 bsl 20}, binary, exit_status]).

%% What the expression is worth, in the page.
run(Port, Expression) -> ask(Port, [<<"{\"run\":">>, quoted(Expression), "}"]).

%% Ms until it is true; it is looked at each 20 ms, within the page.
await(Port, Expression, Timeout) ->
    Loop = ["new Promise(done => { const from = Date.now(); const look = () => (", Expression, ") ? done(Date.now() - from) : "
            "Date.now() - from > ", integer_to_list(Timeout), " ? done(-1) : setTimeout(look, 20); look(); })"],
    case run(Port, Loop) of
        -1 ->
            ct:log(default, 50, "~ts", [run(Port, "document.body.innerText")], [esc_chars]),
            error({never, Expression, errors(Port)});
        Ms -> Ms
    end.

shot(Port, File, Width, Height) ->
    true = ask(Port, io_lib:format("{\"shot\":~s,\"width\":~b,\"height\":~b}", [quoted(File), Width, Height])),
    ok.

press(Port, Key) -> true = ask(Port, ["{\"press\":", quoted(Key), "}"]).

%% Replaces the text of an input.
type(Port, Selector, Text) ->
    run(Port, ["(input => { input.value = ", quoted(Text), "; ",
               "input.dispatchEvent(new Event('input')); })",
               "(document.querySelector(", quoted(Selector), "))"]).

%% Meanwhile runs while the mouse button is down.
click(Port, Selector, Meanwhile) ->
    [X, Y] = run(Port, ["(one => { one.scrollIntoView({block: 'center', behavior: 'instant'}); ",
                        "const box = one.getBoundingClientRect(); ",
                        "return [box.x + box.width / 2, box.y + box.height / 2].map(Math.round); ",
                        "})(document.querySelector(", quoted(Selector), "))"]),
    Mouse = fun(Type) -> io_lib:format("{\"mouse\":\"~s\",\"x\":~b,\"y\":~b}", [Type, X, Y]) end,
    true = ask(Port, Mouse(mousePressed)),
    Meanwhile(),
    true = ask(Port, Mouse(mouseReleased)).

%% The other functions then act on the new window.
add_window(Port) -> true = ask(Port, "{\"window\":true}").

errors(Port) -> ask(Port, "{\"errors\":true}").

close(Port) -> port_close(Port).

ask(Port, Line) ->
    true = port_command(Port, [Line, $\n]),
    receive
        {Port, {data, {eol, Answer}}} ->
            case json_text:decode(Answer) of
                {ok, #{<<"value">> := Value}} -> Value;
                {ok, #{<<"error">> := Error}} -> error({browser, Error})
            end;
        {Port, {exit_status, Status}} -> error({browser_ended, Status})
    after ?WAIT -> error(browser_hangs)
    end.

quoted(Text) ->
    Escaped = re:replace(unicode:characters_to_binary(Text), "[\"\\\\]", "\\\\&", [global, {return, binary}]),
    [$", binary:replace(Escaped, <<"\n">>, <<" ">>, [global]), $"].
