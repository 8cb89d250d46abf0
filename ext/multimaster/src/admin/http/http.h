/*-------------------------------------------------------------------------
 *
 * http.h
 *		The HTTP endpoint: health paths, metrics, status page.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_HTTP_H
#define MTM_HTTP_H

/* settings (init.c) */
extern int	mtm_http_port;		/* 0: no endpoint */
extern char *mtm_http_listen_address;

extern PGDLLEXPORT void mtm_http_main(Datum arg);

/* In _PG_init() */
extern void mtm_http_init(void);

#endif							/* MTM_HTTP_H */
