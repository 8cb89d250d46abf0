/*-------------------------------------------------------------------------
 *
 * tls_requirement.h
 *		The TLS that a cluster's clients should insist on.
 *
 *-------------------------------------------------------------------------
 */
#ifndef TLS_REQUIREMENT_H
#define TLS_REQUIREMENT_H

#include "cluster_view.h"

/*
 * The strictest sslmode of our own connection and of those between the nodes; NULL if none
 * requires TLS.  Warns and returns "require" if the nodes verify certificates, but we have no root certificate.
 */
extern const char *tls_required_mode(const struct cluster_view *view);

/* The absolute name of the file with which libpq verifies this connection's server; NULL if there is no such file */
extern const char *tls_root_certificate(PGconn *conn);

/* An option of the connection, also from the environment; NULL if it is not set or empty */
extern const char *connection_option(PGconn *conn, const char *keyword);

#endif							/* TLS_REQUIREMENT_H */
