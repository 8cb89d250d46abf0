/*-------------------------------------------------------------------------
 *
 * run.h
 *		Entry points of the commands in this folder, for the command table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CERT_RUN_H
#define CERT_RUN_H

#include "../base/command.h"

extern enum mtm_exit run_cert_init_ca(const struct invocation *inv);
extern enum mtm_exit run_cert_issue(const struct invocation *inv);
extern enum mtm_exit run_cert_rotate(const struct invocation *inv);
extern enum mtm_exit run_cert_install(const struct invocation *inv);
extern enum mtm_exit run_cert_list(const struct invocation *inv);

#endif							/* CERT_RUN_H */
