/*-------------------------------------------------------------------------
 *
 * serve.c
 *		From a request to an answer.
 *
 * libmicrohttpd speaks HTTP; it runs in this process's only thread, and only
 * within mtm_http_listen_run().  Its callbacks must return: an error in one is
 * caught here and becomes a 500, never a jump over the library's frames.
 *
 * What is expensive to render is rendered once per tick and then given to
 * everybody who asks: the number of requests hardly matters.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "storage/ipc.h"
#include "storage/lwlock.h"
#include "utils/memutils.h"

#include "http_private.h"
#include "serve.h"

#define CONNECTION_MEMORY	(16 * 1024)	/* request line and headers */
#define SILENCE_S			10
#define DEFAULT_MINUTES		5
#define MAX_MINUTES			60
/* above our own limit, so that the library never stops accepting */
#define LIBRARY_CONNECTIONS	(HTTP_MAX_CONNECTIONS + 64)

/* What is rendered once per tick */
typedef enum Document
{
	DOC_PAGE,
	DOC_STATUS,
	DOC_CLUSTER,
	DOC_HISTORY,
	DOC_METRICS,
	DOC_CSS,
	DOC_JS,
	DOCUMENTS
} Document;

static const struct
{
	const char *path;
	const char *type;
}			documents[DOCUMENTS] = {
	[DOC_PAGE] = {"/", "text/html; charset=utf-8"},
	[DOC_STATUS] = {"/status", "application/json"},
	[DOC_CLUSTER] = {"/cluster", "application/json"},
	[DOC_HISTORY] = {"/history", "application/json"},
	[DOC_METRICS] = {"/metrics", "text/plain; version=0.0.4; charset=utf-8"},
	[DOC_CSS] = {"/page.css", "text/css; charset=utf-8"},
	[DOC_JS] = {"/page.js", "text/javascript; charset=utf-8"},
};

static struct MHD_Response *rendered[DOCUMENTS];
static int	rendered_minutes;	/* of rendered[DOC_PAGE] */
static MemoryContext request_context = NULL;

/* libmicrohttpd found its own state damaged; it must not go on, nor abort() */
static void
library_panic(void *cls, const char *file, unsigned int line, const char *reason)
{
	ereport(LOG,
			(errmsg("the HTTP endpoint restarts: libmicrohttpd failed at %s:%u: %s",
					file, line, reason ? reason : "no reason given")));
	proc_exit(1);
}

void
mtm_http_serve_init(void)
{
	request_context = AllocSetContextCreate(TopMemoryContext, "multimaster http request",
											ALLOCSET_DEFAULT_SIZES);
	MHD_set_panic_func(library_panic, NULL);
}

void
mtm_http_serve_forget(void)
{
	int			i;

	for (i = 0; i < DOCUMENTS; i++)
	{
		if (rendered[i] != NULL)
			MHD_destroy_response(rendered[i]);	/* those being sent keep it */
		rendered[i] = NULL;
	}
}

static struct MHD_Response *
make_response(const char *body, size_t len, const char *type)
{
	struct MHD_Response *r = MHD_create_response_from_buffer(len, unconstify(char *, body), MHD_RESPMEM_MUST_COPY);

	if (r == NULL)
		return NULL;
	MHD_add_response_header(r, "Content-Type", type);
	MHD_add_response_header(r, "Cache-Control", "no-store");
	MHD_add_response_header(r, "X-Content-Type-Options", "nosniff");
	MHD_add_response_header(r, "Referrer-Policy", "no-referrer");
	MHD_add_response_header(r, "Content-Security-Policy",
							"default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; "
							"base-uri 'none'; form-action 'none'; frame-ancestors 'none'");
	return r;
}

static struct MHD_Response *
render(Document d, int minutes)
{
	StringInfoData body;

	initStringInfo(&body);
	switch (d)
	{
		case DOC_PAGE:
			mtm_http_page(&body, minutes);
			break;
		case DOC_STATUS:
			mtm_http_status_json(&body);
			break;
		case DOC_CLUSTER:
			mtm_http_cluster_json(&body);
			break;
		case DOC_HISTORY:
			mtm_http_history_json(&body);
			break;
		case DOC_METRICS:
			mtm_http_metrics(&body);
			break;
		case DOC_CSS:
			appendStringInfoString(&body, mtm_http_page_css);
			break;
		case DOC_JS:
			appendStringInfoString(&body, mtm_http_page_js);
			break;
		case DOCUMENTS:
			break;
	}
	return make_response(body.data, body.len, documents[d].type);
}

static bool
queue(struct MHD_Connection *c, int status, struct MHD_Response *r)
{
	mtm_http_traffics.requests[status / 100]++;
	return r != NULL && MHD_queue_response(c, status, r) == MHD_YES;
}

static bool
queue_document(struct MHD_Connection *c, Document d, int minutes)
{
	if (rendered[d] != NULL && d == DOC_PAGE && minutes != rendered_minutes)
	{
		MHD_destroy_response(rendered[d]);
		rendered[d] = NULL;
	}
	if (rendered[d] == NULL)
	{
		rendered[d] = render(d, minutes);
		rendered_minutes = d == DOC_PAGE ? minutes : rendered_minutes;
	}
	return queue(c, MHD_HTTP_OK, rendered[d]);
}

/* A response for this request only; extra header if name is given */
static bool
queue_once(struct MHD_Connection *c, int status, const char *body, size_t len, const char *type,
		   const char *name, const char *value)
{
	struct MHD_Response *r = make_response(body, len, type);
	bool		ok;

	if (r == NULL)
		return false;
	if (name != NULL)
		MHD_add_response_header(r, name, value);
	ok = queue(c, status, r);
	MHD_destroy_response(r);
	return ok;
}

static bool
queue_error(struct MHD_Connection *c, int status, const char *why, const char *name, const char *value)
{
	StringInfoData body;

	initStringInfo(&body);
	appendStringInfoChar(&body, '{');
	mtm_http_json_text(&body, "error", why);
	appendStringInfoString(&body, "}\n");
	return queue_once(c, status, body.data, body.len, "application/json", name, value);
}

static bool
wants_html(struct MHD_Connection *c)
{
	const char *accept = MHD_lookup_connection_value(c, MHD_HEADER_KIND, "Accept");

	return accept != NULL && strstr(accept, "text/html") != NULL;
}

static int
wanted_minutes(struct MHD_Connection *c)
{
	const char *text = MHD_lookup_connection_value(c, MHD_GET_ARGUMENT_KIND, "minutes");
	int			minutes = text ? atoi(text) : DEFAULT_MINUTES;

	return Max(1, Min(minutes, MAX_MINUTES));
}

static bool
has_body(struct MHD_Connection *c)
{
	const char *length = MHD_lookup_connection_value(c, MHD_HEADER_KIND, "Content-Length");

	return MHD_lookup_connection_value(c, MHD_HEADER_KIND, "Transfer-Encoding") != NULL ||
		(length != NULL && strcmp(length, "0") != 0);
}

static bool
is_method(const char *method, const char *name)
{
	return strcmp(method, name) == 0;
}

/* A client that takes this server for a proxy asks for http://host/path */
static const char *
path_of(const char *url)
{
	const char *host = pg_strncasecmp(url, "http://", 7) == 0 ? url + 7 :
		pg_strncasecmp(url, "https://", 8) == 0 ? url + 8 : NULL;
	const char *path = host ? strchr(host, '/') : url;

	return path ? path : "/";
}

static bool
answer_request(struct MHD_Connection *c, const char *url, const char *method)
{
	const char *path = path_of(url);
	StringInfoData body;
	HttpTraffic traffic;
	Document	d;

	if (!is_method(method, "GET") && !is_method(method, "HEAD") && !is_method(method, "OPTIONS"))
		return queue_error(c, MHD_HTTP_METHOD_NOT_ALLOWED, "this endpoint only answers GET, HEAD and OPTIONS",
						   "Allow", "GET, HEAD, OPTIONS");
	if (has_body(c))
		return queue_error(c, MHD_HTTP_CONTENT_TOO_LARGE, "a request must have no body", NULL, NULL);
	if (strcmp(path, "/patroni") == 0)
		path = documents[DOC_STATUS].path;
	for (d = 0; d < DOCUMENTS; d++)
	{
		if (strcmp(path, documents[d].path) != 0 || (d == DOC_PAGE && !wants_html(c)))
			continue;
		if (is_method(method, "OPTIONS"))
			return queue_once(c, MHD_HTTP_OK, "", 0, documents[d].type, "Allow", "GET, HEAD, OPTIONS");
		return queue_document(c, d, wanted_minutes(c));
	}

	initStringInfo(&body);
	if (mtm_http_health(path, MHD_lookup_connection_value(c, MHD_GET_ARGUMENT_KIND, "lag"),
						MHD_lookup_connection_value(c, MHD_GET_ARGUMENT_KIND, "mode"), &traffic, &body))
		return queue_once(c, traffic, body.data, is_method(method, "OPTIONS") ? 0 : body.len,
						  "application/json", "Allow", "GET, HEAD, OPTIONS");

	/* not 404: to a proxy that would mean that the node is draining */
	return queue_error(c, MHD_HTTP_BAD_REQUEST, "there is no such path", NULL, NULL);
}

/* libmicrohttpd's callback: first when the headers are there, then when all is */
static enum MHD_Result
answer(void *cls, struct MHD_Connection *c, const char *url, const char *method, const char *version,
	   const char *upload, size_t *upload_size, void **request)
{
	static int	headers_seen;
	MemoryContext old = CurrentMemoryContext;
	volatile bool ok = false;

	if (*request == NULL && !has_body(c))
	{
		*request = &headers_seen;
		return MHD_YES;
	}

	PG_TRY();
	{
		MemoryContextSwitchTo(request_context);
		ok = answer_request(c, url, method);
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(request_context);
		LWLockReleaseAll();
		EmitErrorReport();
		FlushErrorState();
		ok = queue_once(c, MHD_HTTP_INTERNAL_SERVER_ERROR, "", 0, "application/json", NULL, NULL);
	}
	PG_END_TRY();
	MemoryContextSwitchTo(old);
	MemoryContextReset(request_context);
	return ok ? MHD_YES : MHD_NO;
}

/* Our paths need no escapes; %00 would only cut one short */
static size_t
keep_escapes(void *cls, struct MHD_Connection *c, char *text)
{
	return strlen(text);
}

struct MHD_Daemon *
mtm_http_serve_start(int fd)
{
	return MHD_start_daemon(MHD_USE_EPOLL, 0, NULL, NULL, answer, NULL,
							MHD_OPTION_LISTEN_SOCKET, fd,
							MHD_OPTION_CONNECTION_LIMIT, (unsigned int) LIBRARY_CONNECTIONS,
							MHD_OPTION_CONNECTION_TIMEOUT, (unsigned int) SILENCE_S,
							MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t) CONNECTION_MEMORY,
							MHD_OPTION_NOTIFY_CONNECTION, mtm_http_connection_changed, NULL,
							MHD_OPTION_NOTIFY_COMPLETED, mtm_http_request_completed, NULL,
							MHD_OPTION_UNESCAPE_CALLBACK, keep_escapes, NULL,
							MHD_OPTION_STRICT_FOR_CLIENT, 1,
							MHD_OPTION_END);
}
