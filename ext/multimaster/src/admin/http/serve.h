/*-------------------------------------------------------------------------
 *
 * serve.h
 *		What serve.c and connections.c know of libmicrohttpd.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_HTTP_SERVE_H
#define MTM_HTTP_SERVE_H

#include <microhttpd.h>

#define HTTP_MAX_CONNECTIONS	256

extern void mtm_http_connection_changed(void *cls, struct MHD_Connection *c, void **context,
										enum MHD_ConnectionNotificationCode what);
extern void mtm_http_request_completed(void *cls, struct MHD_Connection *c, void **request,
									   enum MHD_RequestTerminationCode code);

#endif							/* MTM_HTTP_SERVE_H */
