/*-------------------------------------------------------------------------
 *
 * http_private.h
 *		What the files of this folder share.  All of it lives in the one
 *		process of the endpoint; nothing here is shared memory.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_HTTP_PRIVATE_H
#define MTM_HTTP_PRIVATE_H

#include "postgres.h"

#include "datatype/timestamp.h"
#include "lib/stringinfo.h"

#include "base/node/node.h"
#include "admin/diagnosis/diagnosis.h"
#include "admin/verify/verify.h"
#include "http.h"

/* ---- snapshot.c: what this node knows, copied once a tick ---- */

/* A member as people see it: its state, and what its service makes of it */
typedef enum HttpMemberState
{
	HTTP_NONE = 0,				/* not a member, or never heard of */
	HTTP_UNREACHABLE,
	HTTP_DISABLED,
	HTTP_ISOLATED,
	HTTP_STUCK,
	HTTP_RECOVERY,
	HTTP_CATCHUP,
	HTTP_OUT,					/* online, taken out of service */
	HTTP_DRAINING,				/* online, wants no new clients */
	HTTP_ONLINE
} HttpMemberState;

typedef struct HttpMember
{
	int			id;				/* 0: there is none */
	bool		referee;
	bool		learner;		/* joins, and counts for no majority yet */
	bool		known;			/* its status was ever heard */
	bool		connected;
	bool		writer;
	HttpMemberState state;
	char		host[256];
	char		port[16];
	uint64		applied;
	uint64		log_last;
	uint64		lag_bytes;
	int64		lag_us;
	TimestampTz heard_at;
	uint32		epoch;
	struct wire_figures figures;
	char		name[NAMEDATALEN];	/* "": it has none */
	int			throttled_by;	/* node for whose sake it throttles its writers; 0: none */
	bool		sets_pace;		/* it is that node for some member */
	double		work_ms;		/* apply work that it has left; negative: not known */
} HttpMember;

typedef struct HttpSnapshot
{
	TimestampTz taken_at;
	bool		standby;		/* a physical standby */
	bool		stopping;		/* the server is being shut down */
	int			my_id;			/* 0: in no cluster */
	char		cluster_uuid[40];
	char		database[NAMEDATALEN];
	int			node_state;		/* enum order_node_state */
	char		reason[MTM_REASON_MAX];
	uint64		term;
	int			leader;
	uint64		config_index;
	uint64		commit_index;
	uint64		applied;
	uint64		log_first;
	uint64		log_last;
	uint64		log_durable;
	uint64		log_bytes;
	uint64		cert_memory;
	int64		clock_skew_us;	/* asynchronous cluster */
	uint64		syncs;
	int			n_members;
	int			n_connected;
	int			n_online;
	int			n_voters;		/* of the members: those that count for a majority */
	int			n_voters_online;
	int			tolerated;		/* failures of those; -1 if the cluster needs no majority */
	HttpMember	member[MTM_MAX_NODES + 1];
	MtmComparisonSummary comparison;
	MtmDiagnosis diagnosis;		/* valid until the next tick */
	/* standby */
	uint64		receive_lsn;
	uint64		replay_lsn;
	int64		replay_lag_us;
} HttpSnapshot;

extern HttpSnapshot mtm_http_snapshot;

extern void mtm_http_snapshot_take(void);
extern const char *mtm_http_state_name(HttpMemberState state);
extern const char *mtm_http_disk_state(const MtmDisk *disk);
extern const char *mtm_http_certificate_state(const MtmCertificate *certificate);
extern const char *mtm_http_backup_state(const MtmBackup *backup);
/* One sentence: how the cluster is, as this node sees it */
extern char *mtm_http_sentence(void);
/* How grave that is: 0 well, 1 degraded, 2 does not serve */
extern int	mtm_http_gravity(void);

/* multimaster.node_names */
extern char *mtm_node_names;

/* ---- health.c: answers of the moment ---- */

typedef enum HttpTraffic
{
	HTTP_TAKE = 200,
	HTTP_KEEP = 404,			/* draining: keep what you have, nothing new */
	HTTP_REFUSE = 503,
	HTTP_BAD = 400				/* the question makes no sense */
} HttpTraffic;

/* After each snapshot */
extern void mtm_http_health_tick(void);

/*
 * If path is one of the health paths, decides and writes a JSON body.  lag and
 * mode are the query's arguments, or NULL.
 */
extern bool mtm_http_health(const char *path, const char *lag, const char *mode,
						HttpTraffic *traffic, StringInfo body);

/* ---- samples.c: the last hour, second by second, and events ---- */

#define HTTP_SAMPLES	3600

typedef struct HttpFigures
{
	uint8		state;			/* HttpMemberState */
	float		commits;		/* a second; NaN: not known */
	float		commit_ms;		/* mean; NaN: no commit, or not known */
	float		lag_ms;
	float		conflicts;		/* a second */
} HttpFigures;

typedef struct HttpSample
{
	TimestampTz at;				/* 0: the sampler was not running */
	uint8		leader;
	uint8		writer;
	HttpFigures node[MTM_MAX_NODES + 1];
} HttpSample;

typedef enum HttpEventKind
{
	HTTP_EVENT_STATE,
	HTTP_EVENT_LEADER,
	HTTP_EVENT_WRITER
} HttpEventKind;

typedef struct HttpEvent
{
	TimestampTz at;
	HttpEventKind kind;
	int			node;			/* 0: none any more */
	HttpMemberState from;
	HttpMemberState to;
	uint64		term;
} HttpEvent;

extern void mtm_http_samples_init(void);
/* After each mtm_http_snapshot_take(): events at once, a sample once a second */
extern void mtm_http_samples_note(void);
extern int	mtm_http_samples_count(void);
/* 0 is the newest */
extern const HttpSample *mtm_http_sample(int age);
extern int	mtm_http_events_count(void);
extern const HttpEvent *mtm_http_event(int age);
/* What it says, without the time */
extern char *mtm_http_event_text(const HttpEvent *event);

/* ---- what is served ---- */

/* text.c */
extern void mtm_http_json_key(StringInfo to, const char *key);	/* with comma if needed */
extern void mtm_http_json_text(StringInfo to, const char *key, const char *value);
extern void mtm_http_json_u64(StringInfo to, const char *key, uint64 value);
extern void mtm_http_json_bool(StringInfo to, const char *key, bool value);
extern void mtm_http_json_ms(StringInfo to, const char *key, int64 us);
extern void mtm_http_json_time(StringInfo to, const char *key, TimestampTz at);
extern void mtm_http_html(StringInfo to, const char *text);	/* escaped */

/* json.c */
extern void mtm_http_status_json(StringInfo to);
extern void mtm_http_cluster_json(StringInfo to);
extern void mtm_http_history_json(StringInfo to);

/* metrics.c */
extern void mtm_http_metrics(StringInfo to);

/* page.c, plot.c, assets.c */
extern void mtm_http_page(StringInfo to, int minutes);
extern const char mtm_http_page_css[];
extern const char mtm_http_page_js[];

/* One SVG for each; span: from that time to now, and where that is in the picture */
typedef struct HttpSpan
{
	TimestampTz from;
	TimestampTz to;
	bool		narrow;			/* for a phone */
	int			width;			/* in the units of the viewBox */
	int			left;
	int			right;
} HttpSpan;

extern HttpSpan mtm_http_span(int minutes, bool narrow);

extern void mtm_http_lanes(StringInfo to, const HttpSpan *span);
typedef float (*HttpFigure) (const HttpFigures *figures);
extern void mtm_http_plot(StringInfo to, const HttpSpan *span, const char *title, const char *unit,
					  HttpFigure figure);

/* ---- serve.c, connections.c, listen.c: around libmicrohttpd ---- */

struct MHD_Daemon;

extern void mtm_http_serve_init(void);
/* What was rendered is out of date */
extern void mtm_http_serve_forget(void);
/* Start a server on a listening socket, which it owns from then on; NULL: no */
extern struct MHD_Daemon *mtm_http_serve_start(int fd);

typedef struct HttpTraffics
{
	uint64		requests[6];	/* by first digit of the status */
	uint64		closed_timeout;
	uint64		closed_limit;
	int			connections;
} HttpTraffics;

extern HttpTraffics mtm_http_traffics;

/* connections.c */
/* End those that took too long */
extern void mtm_http_connections_sweep(void);

/* listen.c */
/* Open what is not open yet; false: not all of it could be.  Says why in the
 * server's log, once for each cause. */
extern bool mtm_http_listen(void);
extern void mtm_http_listen_stop(void);
extern int	mtm_http_listen_count(void);
extern int	mtm_http_listen_epoll_fd(int i);
extern void mtm_http_listen_run(void);
/* ms until mtm_http_listen_run() wants to be called again; -1: whenever something comes */
extern long mtm_http_listen_timeout(void);

/* Monotonic */
extern uint64 mtm_http_clock_ms(void);

extern int	mtm_http_port;
extern char *mtm_http_listen_address;

#endif							/* MTM_HTTP_PRIVATE_H */
