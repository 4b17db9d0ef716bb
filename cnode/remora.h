/* remora for C: a visible node of a BEAM cluster whose terms are ei's. Encode and decode with ei as before.
 * cnode/doc/c_api.md says which call replaces which of ei's.
 *
 *   remora_node* node = remora_start("c@127.0.0.1", NULL, NULL);
 *   erlang_msg message;
 *   ei_x_buff x;
 *   ei_x_new(&x);
 *   if (node == NULL || remora_register(node, "echo") != 0) fputs(remora_error(), stderr);
 *   while (node != NULL && remora_receive(node, &message, &x, REMORA_FOREVER) == ERL_MSG)
 *     if (message.msgtype == ERL_REG_SEND) remora_send(node, &message.from, x.buff, x.index);
 *   ei_x_free(&x);
 *   remora_free(node);
 *
 * The node has its own I/O thread and installs no signal handlers. Every function may be called from any thread.
 * The program is one process, remora_self(), which traps exits. Calls that wait are cancellation points, except
 * remora_start, remora_stop and remora_free. In a forked child, calls on the parent's node fail.
 *
 * A function that returns int gives 0, or ERL_TIMEOUT, or ERL_ERROR; remora_error() then says why. A term is given
 * with or without the version byte, and validated; bytes after it are ignored, as a VM ignores them. Names are
 * UTF-8, and become atoms. Timeouts are milliseconds. */
#ifndef REMORA_H
#define REMORA_H

#include <ei.h>

#ifdef __cplusplus
extern "C" {
#endif

#define REMORA_FOREVER (-1)

typedef struct remora_node remora_node; /* NOLINT(modernize-use-using): This is C. */

/* Returns when other nodes can reach it, or NULL. Without a cookie it is found as `remora run` finds it. `options`
 * is NULL or a list that ends with NULL, of the options of `remora run`: discovery, TLS, --hidden, --config. */
remora_node* remora_start(char const* name, char const* cookie, char const* const* options);
/* Delivers what was sent, and leaves the cluster. Calls that wait in other threads, and all later ones, fail. */
void remora_stop(remora_node* node);
/* Stops the node and frees it. No other thread may still use it. NULL is ignored. */
void remora_free(remora_node* node);
/* Why the last failed call of this thread failed. Valid until its next call. */
char const* remora_error(void);

erlang_pid const* remora_self(remora_node const* node);
/* Gives the process its one local name: {Name, Node} for others. */
int remora_register(remora_node* node, char const* name);
/* Sends and calls connect by themselves. This one says why a node cannot be reached. */
int remora_connect(remora_node* node, char const* peer);

/* Readable while a message waits, and after the node has stopped. Poll it; do not read or close it. */
int remora_fd(remora_node const* node);
/* Returns ERL_MSG, with the term in `x` after a version byte and x->index at its end. msgtype is ERL_SEND,
 * ERL_REG_SEND, or ERL_EXIT with the reason as its term. `from` is zeroed where the sender is unknown. If the
 * program does not receive, the node stops reading from the senders' connections. */
int remora_receive(remora_node* node, erlang_msg* message, ei_x_buff* x, int timeout);

/* Both wait while the peer is behind in reading, and fail if its node cannot be reached. exit() waits for
 * what they have accepted. */
int remora_send(remora_node* node, erlang_pid const* to, char const* term, int size);
int remora_reg_send(remora_node* node, char const* peer, char const* name, char const* term, int size);
/* After ERL_TIMEOUT nothing was sent, and the connection stays usable. */
int remora_send_tmo(remora_node* node, erlang_pid const* to, char const* term, int size, int timeout);
int remora_reg_send_tmo(remora_node* node, char const* peer, char const* name, char const* term, int size,
                        int timeout);
/* The same to an alias, such as the Ref in a call's tag [alias | Ref]. A caller that has given up gets nothing. */
int remora_alias_send(remora_node* node, erlang_ref const* alias, char const* term, int size, int timeout);

/* gen_server:call. `reply` gets the answer, or after a failure the reason, without a version byte. */
int remora_call(remora_node* node, erlang_pid const* to, char const* request, int size, ei_x_buff* reply,
                int timeout);
int remora_reg_call(remora_node* node, char const* peer, char const* name, char const* request, int size,
                    ei_x_buff* reply, int timeout);
/* erpc:call with a list of arguments. `reply` is filled as by remora_call. */
int remora_rpc(remora_node* node, char const* peer, char const* module, char const* function,
               char const* arguments, int size, ei_x_buff* reply, int timeout);

int remora_link(remora_node* node, erlang_pid const* other);
int remora_unlink(remora_node* node, erlang_pid const* other);
/* {'DOWN', Ref, process, Pid, Reason} arrives as a message. One that has arrived stays after remora_demonitor. */
int remora_monitor(remora_node* node, erlang_pid const* other, erlang_ref* ref);
int remora_demonitor(remora_node* node, erlang_ref const* ref);
/* While `on`, {nodedown, Peer} arrives once, after the peer's last message, when it is lost or cannot be reached.
 * With a peer of NULL it arrives whenever any connection ends. */
int remora_monitor_node(remora_node* node, char const* peer, int on);

/* OTP's global. A registration first waits for the names of the connected nodes.
 * remora_global_whereis fails if no process has the name. */
int remora_global_register(remora_node* node, char const* name);
int remora_global_unregister(remora_node* node, char const* name);
int remora_global_whereis(remora_node* node, char const* name, erlang_pid* pid);

/* OTP's pg. A scope of NULL is the default one; others need the option --pg-scope. remora_pg_members returns how
 * many members there are, and writes the first `capacity` of them. */
int remora_pg_join(remora_node* node, char const* scope, char const* group);
int remora_pg_leave(remora_node* node, char const* scope, char const* group);
int remora_pg_members(remora_node* node, char const* scope, char const* group, erlang_pid* members,
                      int capacity);

#ifdef __cplusplus
}
#endif

#endif
