// remora as a library: a native node of a BEAM cluster in a C++ program. This header is all that a service
// needs, and the headers that it includes are the public ones. remora.h is the same for C.
#pragma once

#include "etf/builder.hpp"      // etf::make builds terms.
#include "etf/convert.hpp"      // etf::encode and etf::decode convert them by type.
#include "etf/ei.hpp"           // They pass to and from ei.
#include "etf/print.hpp"        // etf::print shows them.
#include "etf/term.hpp"         // etf::term owns one, and etf::view borrows it.
#include "hosts/discovery.hpp"  // runtime::discovery()
#include "hosts/election.hpp"   // runtime::election()
#include "hosts/groups.hpp"     // runtime::groups(), which is OTP's pg
#include "hosts/membership.hpp" // runtime::membership()
#include "hosts/names.hpp"      // runtime::names(), which is OTP's global
#include "io/runtime.hpp"       // runtime is a whole node.
#include "io/sender.hpp"        // sender sends from any thread.
#include "node/failure.hpp"     // How calls fail.
#include "node/functions.hpp"   // What others may call by rpc, erpc and spawn.
#include "node/process.hpp"     // node::self is what a process does: receive, send, call, link, monitor.
#include "node/server.hpp"      // node::server behaves as an OTP gen_server.
#include "service.hpp"          // run_service is the main function of a supervised program.
