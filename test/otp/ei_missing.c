/* OTP's ei test programs mention a function that the relink library does not provide, so they would not link. */
#include <ei.h>

#include <stdio.h>
#include <stdlib.h>

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming,misc-unused-parameters) */
/* Some cases run a second time with socket callbacks. Here that run repeats the first. */
int __wrap_ei_connect_init_ussi(ei_cnode* node, char const* name, char const* cookie, unsigned creation,
                                ei_socket_callbacks* callbacks, int size, void* context) {
  return ei_connect_init(node, name, cookie, creation);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming,misc-unused-parameters) */

/* otp_cth fails a case in which no native node has added itself to the plan. */
__attribute__((constructor)) static void take_part(void) {
  char const* const path = getenv("REMORA_OTP_PLAN");
  FILE* const plan = path != NULL ? fopen(path, "a") : NULL;
  if (plan == NULL) abort();
  (void)fputc('n', plan);
  (void)fclose(plan);
}
