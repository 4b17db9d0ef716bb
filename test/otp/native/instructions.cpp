// The instructions, each a line or a few. Their operands are in the order of beam_disasm; erts/emulator/beam/emu/*.tab and
// lib/compiler/src/genop.tab say what they do.
#include "machine.hpp"

#include <unordered_map>

namespace otp {

namespace {

using operands = std::vector<operand> const&;

void move_to(machine& m, operand const& to, value v) { m.put(to) = std::move(v); }

values all_of(machine& m, operand const& list) {
  values out;
  for (auto const& one : list.items) out.push_back(m.get(one));
  return out;
}

std::string_view text(operand const& literal) { return literal.literal.as<etf::atom>()->text(); }

// {test, Name, Fail, Arguments}
void test(machine& m, operands o) {
  auto const arguments = all_of(m, o[2]);
  auto const& a = arguments[0];
  auto const what = a.what();
  auto const name = text(o[0]);
  using etf::kind;
  auto const is = [&] {
    if (name == "is_eq_exact") return a == arguments[1];
    if (name == "is_ne_exact") return !(a == arguments[1]);
    if (name == "is_eq") return compare(a, arguments[1], false) == 0;
    if (name == "is_ne") return compare(a, arguments[1], false) != 0;
    if (name == "is_lt") return compare(a, arguments[1], false) < 0;
    if (name == "is_ge") return compare(a, arguments[1], false) >= 0;
    if (name == "is_tagged_tuple")
      return a.as_tuple() != nullptr && a.as_tuple()->size() == m.count(o[2].items[1]) &&
             (*a.as_tuple())[0] == arguments[2];
    if (name == "test_arity")
      return a.as_tuple() != nullptr && a.as_tuple()->size() == m.count(o[2].items[1]);
    if (name == "is_tuple") return what == kind::tuple;
    if (name == "is_nonempty_list") return what == kind::list;
    if (name == "is_list") return what == kind::list || what == kind::nil;
    if (name == "is_nil") return what == kind::nil;
    if (name == "is_atom") return what == kind::atom;
    if (name == "is_boolean") return a.is("true") || a.is("false");
    if (name == "is_integer") return what == kind::integer;
    if (name == "is_float") return what == kind::floating;
    if (name == "is_number") return what == kind::integer || what == kind::floating;
    if (name == "is_map") return what == kind::map;
    if (name == "is_pid") return what == kind::pid;
    if (name == "is_port") return what == kind::port;
    if (name == "is_reference") return what == kind::reference;
    if (name == "is_binary") return what == kind::binary;
    if (name == "is_bitstr") return what == kind::binary || what == kind::bitstring;
    if (name == "is_function") return what == kind::fun;
    if (name == "is_function2") return what == kind::fun && value(a.as_fun()->arity) == arguments[1];
    if (name == "has_map_fields") {
      for (std::size_t i = 1; i < arguments.size(); ++i)
        if (a.as_map()->count(arguments[i]) == 0) return false;
      return true;
    }
    throw exception(atom("error"), tup(atom("no_test"), atom(name)));
  };
  if (!is()) m.jump(o[1]);
}

// {bif, Name, Fail, Arguments, To}: in a guard a failure jumps.
void bif(machine& m, operands o) {
  auto const arguments = all_of(m, o[2]);
  auto const known = find_built_in("erlang", text(o[0]), arguments.size());
  if (known == nullptr) throw exception(atom("error"), tup(atom("no_bif"), o[0].literal));
  bool const guard = o[1].what == operand::kind::label;
  try {
    move_to(m, o[3], known(m, arguments.data()));
  } catch (exception const&) {
    if (!guard) throw;
    m.jump(o[1]);
  } catch (node::raised const&) {
    if (!guard) throw;
    m.jump(o[1]);
  }
}

// {select, Value, Otherwise, [Case, Label, ..]}
void select(machine& m, value const& of, operand const& otherwise, operand const& from) {
  for (std::size_t i = 0; i < from.items.size(); i += 2)
    if (from.items[i].literal == of) return m.jump(from.items[i + 1]);
  m.jump(otherwise);
}

void put_map(machine& m, operands o, bool exact) { // Fail, From, To, [Key, Value, ..]
  auto const* const old = m.get(o[1]).as_map();
  if (old == nullptr) throw exception(atom("error"), tup(atom("badmap"), m.get(o[1])));
  auto pairs = *old;
  for (std::size_t i = 0; i < o[3].items.size(); i += 2) {
    auto const& key = m.get(o[3].items[i]);
    if (exact && pairs.count(key) == 0) throw exception(atom("error"), tup(atom("badkey"), key));
    pairs.insert_or_assign(key, m.get(o[3].items[i + 1]));
  }
  move_to(m, o[2], mapping(std::move(pairs)));
}

void get_map_elements(machine& m, operands o) { // Fail, From, [Key, To, ..]
  auto const from = m.get(o[1]);
  auto const* const pairs = from.as_map();
  values found;
  for (std::size_t i = 0; i < o[2].items.size(); i += 2) {
    auto const one = pairs->find(m.get(o[2].items[i]));
    if (one == pairs->end()) return m.jump(o[0]);
    found.push_back(one->second);
  }
  for (std::size_t i = 0; i < found.size(); ++i) move_to(m, o[2].items[2 * i + 1], found[i]);
}

void update_record(machine& m, operands o) { // Hint, Size, From, To, [Position, Value, ..]
  auto elements = *m.get(o[2]).as_tuple();
  for (std::size_t i = 0; i < o[4].items.size(); i += 2)
    elements[m.count(o[4].items[i]) - 1] = m.get(o[4].items[i + 1]);
  move_to(m, o[3], tuple(std::move(elements)));
}

void make_fun(machine& m, operands o) { // Index, To, [Bound], Arity with what is bound
  auto made = std::make_shared<fun>();
  made->home = m.here.in;
  made->index = m.count(o[0]);
  made->bound = all_of(m, o[2]);
  made->arity = static_cast<std::int64_t>(m.count(o[3]) - made->bound.size());
  made->maker = m.me.pid();
  move_to(m, o[1], value(std::shared_ptr<fun const>(std::move(made))));
}

void take_bits(machine& m, operands o) { // Fail, Bits, Count and perhaps To. The rest stays in Bits.
  auto const bits = m.get(o[1]);
  auto const count = static_cast<std::size_t>(*m.get(o[2]).as<std::int64_t>());
  if (count > bit_size(bits)) return m.jump(o[0]);
  move_to(m, o[1], bit_slice(bits, count, bit_size(bits) - count));
  if (o.size() > 3) move_to(m, o[3], bit_slice(bits, 0, count));
}

void done_receiving(machine& m) {
  m.looked_at = 0;
  m.deadline.reset();
}

void wait_timeout(machine& m, operands o) { // Loop, Milliseconds
  auto const& time = m.get(o[1]);
  bool const timed = !time.is("infinity");
  if (timed && !m.deadline) {
    auto const* const ms = time.as<std::int64_t>();
    if (ms == nullptr || *ms < 0) raise("timeout_value");
    m.deadline = m.me.node().now() + std::chrono::milliseconds(*ms);
  }
  m.wait = {true, timed, {m.here.in, o[0].number}};
}

void fail(std::string_view tag, value const& with) { throw exception(atom("error"), tup(atom(tag), with)); }

// x0 is nothing when something was raised: its type, reason and stack are behind it.
void catch_end(machine& m, operands) {
  if (!m.x[0].empty()) return m.handlers.pop_back();
  auto const& reason = m.x[2];
  if (m.x[1].is("throw"))
    m.x[0] = value(reason);
  else if (m.x[1].is("exit"))
    m.x[0] = tup(atom("EXIT"), reason);
  else
    m.x[0] = tup(atom("EXIT"), tup(reason, nil{}));
}

void on_exception(machine& m, operands o) { // Register, Handler
  m.handlers.push_back({m.frames.size(), {m.here.in, o[1].number}});
}

using table = std::unordered_map<std::string_view, instruction::step>;

table const& steps() {
  static table const all{
      {"move", [](machine& m, operands o) { move_to(m, o[1], m.get(o[0])); }},
      {"swap", [](machine& m, operands o) { std::swap(m.put(o[0]), m.put(o[1])); }},
      {"allocate",
       [](machine& m, operands o) {
         m.frames.push_back({std::exchange(m.back, {}), values(m.count(o[0]))});
       }},
      {"deallocate",
       [](machine& m, operands) {
         m.back = m.frames.back().back;
         m.frames.pop_back();
       }},
      {"trim",
       [](machine& m, operands o) {
         auto& y = m.frames.back().y;
         y.erase(y.begin(), y.begin() + static_cast<std::ptrdiff_t>(m.count(o[0])));
       }},
      {"return", [](machine& m, operands) { m.leave(); }},
      {"jump", [](machine& m, operands o) { m.jump(o[0]); }},
      {"call",
       [](machine& m, operands o) {
         m.back = m.here;
         m.jump(o[0]);
       }},
      {"call_ext", [](machine& m, operands o) { m.call(text(o[0]), text(o[1]), m.count(o[2]), false); }},
      {"call_ext_only", [](machine& m, operands o) { m.call(text(o[0]), text(o[1]), m.count(o[2]), true); }},
      {"apply",
       [](machine& m, operands o) { // Arity: module and function are behind the arguments
         auto const arity = m.count(o[0]);
         auto const module = m.x[arity];
         auto const function = m.x[arity + 1];
         if (module.as<etf::atom>() == nullptr || function.as<etf::atom>() == nullptr) raise("badarg");
         m.call(module.as<etf::atom>()->text(), function.as<etf::atom>()->text(), arity, false);
       }},
      {"call_fun",
       [](machine& m, operands o) {
         auto const f = m.get(o[1]);
         m.call(f, m.count(o[0]));
       }},
      {"make_fun", make_fun},
      {"test", test},
      {"bif", bif},
      {"select_val", [](machine& m, operands o) { select(m, value(m.get(o[0])), o[1], o[2]); }},
      {"select_tuple_arity",
       [](machine& m, operands o) {
         auto const* const elements = m.get(o[0]).as_tuple();
         if (elements == nullptr) return m.jump(o[1]);
         select(m, value(elements->size()), o[1], o[2]);
       }},
      {"put_list", [](machine& m, operands o) { move_to(m, o[2], cons(m.get(o[0]), m.get(o[1]))); }},
      {"put_tuple2", [](machine& m, operands o) { move_to(m, o[0], tuple(all_of(m, o[1]))); }},
      {"get_tuple_element",
       [](machine& m, operands o) { move_to(m, o[2], value((*m.get(o[0]).as_tuple())[m.count(o[1])])); }},
      {"get_list",
       [](machine& m, operands o) {
         auto const from = m.get(o[0]);
         move_to(m, o[1], from.as_pair()->head);
         move_to(m, o[2], from.as_pair()->tail);
       }},
      {"get_hd", [](machine& m, operands o) { move_to(m, o[1], value(m.get(o[0]).as_pair()->head)); }},
      {"get_tl", [](machine& m, operands o) { move_to(m, o[1], value(m.get(o[0]).as_pair()->tail)); }},
      {"put_map_assoc", [](machine& m, operands o) { put_map(m, o, false); }},
      {"put_map_exact", [](machine& m, operands o) { put_map(m, o, true); }},
      {"get_map_elements", get_map_elements},
      {"update_record", update_record},
      {"take_bits", take_bits},
      {"skip_bytes",
       [](machine& m, operands o) { // Fail, Binary, Prefix: what is left of it stays there
         auto const bytes = bytes_of(m.get(o[1]));
         auto const prefix = bytes_of(m.get(o[2]));
         if (!bytes.starts_with(prefix)) return m.jump(o[0]);
         move_to(m, o[1], binary(std::string_view(bytes).substr(prefix.size())));
       }},
      {"send", [](machine& m, operands) { m.x[0] = find_built_in("erlang", "!", 2)(m, m.x.data()); }},
      {"loop_rec",
       [](machine& m, operands o) { // Nothing left, To
         if (m.looked_at >= mail_count(m)) return m.jump(o[0]);
         move_to(m, o[1], value(mail(m, m.looked_at)));
       }},
      {"loop_rec_end",
       [](machine& m, operands o) {
         ++m.looked_at;
         m.jump(o[0]);
       }},
      {"remove_message",
       [](machine& m, operands) {
         m.take = m.looked_at;
         done_receiving(m);
       }},
      {"wait",
       [](machine& m, operands o) {
         m.wait = {true, false, {m.here.in, o[0].number}};
       }},
      {"wait_timeout", wait_timeout},
      {"timeout", [](machine& m, operands) { done_receiving(m); }},
      {"try", on_exception},
      {"catch", on_exception},
      {"try_end", [](machine& m, operands) { m.handlers.pop_back(); }},
      {"catch_end", catch_end},
      {"try_case",
       [](machine& m, operands) {
         for (std::size_t i = 0; i < 3; ++i) m.x[i] = m.x[i + 1];
       }},
      {"raw_raise", [](machine& m, operands) { throw exception(m.x[0], m.x[1]); }},
      {"build_stacktrace", [](machine& m, operands) { m.x[0] = nil{}; }},
      {"badmatch", [](machine& m, operands o) { fail("badmatch", m.get(o[0])); }},
      {"badrecord", [](machine& m, operands o) { fail("badrecord", m.get(o[0])); }},
      {"case_end", [](machine& m, operands o) { fail("case_clause", m.get(o[0])); }},
      {"try_case_end", [](machine& m, operands o) { fail("try_clause", m.get(o[0])); }},
      {"if_end", [](machine&, operands) { raise("if_clause"); }},
      {"func_info", [](machine&, operands) { raise("function_clause"); }},
  };
  return all;
}

} // namespace

instruction::step find_step(std::string_view name) {
  auto const found = steps().find(name);
  return found != steps().end() ? found->second : nullptr;
}

} // namespace otp
