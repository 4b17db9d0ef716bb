/* work() as a NIF, and as a dirty one for calls that compute. */
#include "work.h"

#include <erl_nif.h>

static ERL_NIF_TERM call_work(ErlNifEnv* env, int argc, const ERL_NIF_TERM argv[]) {
  ErlNifBinary data;
  ErlNifUInt64 rounds = 0;
  if (argc != 2 || !enif_inspect_binary(env, argv[0], &data) || !enif_get_uint64(env, argv[1], &rounds))
    return enif_make_badarg(env);
  return enif_make_uint64(env, work(data.size, rounds));
}

static ErlNifFunc functions[] = {{"nif", 2, call_work, 0},
                                 {"dirty_nif", 2, call_work, ERL_NIF_DIRTY_JOB_CPU_BOUND}};

ERL_NIF_INIT(native, functions, NULL, NULL, NULL, NULL)
