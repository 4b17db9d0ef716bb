// The readings of an entity's key as people type it.
#include "etf/builder.hpp"
#include "etf/print.hpp"
#include "face/key_spelling.hpp"

#include <doctest/doctest.h>

#include <algorithm>
#include <string>

namespace face_keys_test {

using namespace remora;

TEST_CASE("keys: a literal of each language is read") {
  for (auto const& spelling : std::initializer_list<std::pair<std::string, std::string>>{
           {R"("ann")", R"(<<"ann">>)"},
           {R"("ann")", R"("ann")"},
           {" ann\n", R"(<<"ann">>)"},
           {"ann ", R"(<<"ann ">>)"},
           {"ann", R"("ann")"},
           {"Lot-7", "'Lot-7'"},
           {"", "<<>>"},
           {R"("")", "<<>>"},
           {":lobby", "lobby"},
           {"{Elixir.Room}", "{'Elixir.Room'}"},
           {R"(:"a b")", "'a b'"},
           {"{:room, -1, 1.5e-3, 0xFF, nil}", "{room,-1,0.0015,255,nil}"},
           {R"({user,"bob"})", R"({user,<<"bob">>})"},
           {R"({MyApp.Room, 'ab', ~c"cd"})", R"({'Elixir.MyApp.Room',"ab","cd"})"},
           {R"([id: 1, ok: :yes?])", "[{id,1},{ok,'yes?'}]"},
           {R"(%{"a" => %{b: []}})", R"(#{<<"a">> => #{b => []}})"},
           {R"(<<"é", 1>>)", "<<195,169,1>>"},
           {R"("\xFF\0\n\"")", "<<255,0,10,34>>"},
           {R"("\u00e9\u{62cd}")", R"(<<"é拍"/utf8>>)"},
           {R"(#("a", True,))", R"({<<"a">>,true})"},
           {R"(UserId(7, Lobby))", "{user_id,7,lobby}"}}) {
    CAPTURE(spelling.first);
    auto const read = face::read_key(spelling.first);
    CHECK_FALSE(read.is_doubtful);
    CHECK(std::ranges::count(read.terms, spelling.second, [](auto const& t) { return etf::print(*t); }) == 1);
  }
}

TEST_CASE("keys: code that is not a whole literal is doubtful, and is still tried as a string") {
  for (auto const& typed : std::initializer_list<std::string>{
           R"(<<"https://aaa...)", "1234...", "{'...',1}", "%User{id: 1}", "#user{id=1}", "<0.96.0>",
           "#PID<0.96.0>", "#Fun<m.1.2>", "~D[2020-01-01]", "1..2", "User(id: 1)", R"("a" <> "b")", "{:a,",
           R"("\u{)", R"("\x)", R"("a\)", ":", std::string(100'000, '[')}) {
    CAPTURE(typed);
    auto const read = face::read_key(typed);
    CHECK(read.is_doubtful);
    CHECK(etf::print(*read.terms.back()) == "<<" + etf::print(*etf::make(etf::str{typed})) + ">>");
  }
}

} // namespace face_keys_test
