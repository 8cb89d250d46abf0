/*-------------------------------------------------------------------------
 *
 * loaded_tls.c
 *		Remembers the certificate files as the postmaster has loaded them.
 *
 * A renewed file has no effect until a reload, and none if that reload fails, for example
 * because the key does not match.  PostgreSQL calls a hook before it fills a new SSL context,
 * but reports no outcome.  It frees the new context after a failure and the old one after a
 * success, so the newest context that still exists is the one in use.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "libpq/libpq.h"
#include "miscadmin.h"
#include "postmaster/postmaster.h"

#include "diagnosis_private.h"

/* The postmaster takes no locks, so readers check that "changes" is even and stays the same. */
typedef struct LoadedFiles
{
	volatile uint32 changes;
	bool		hooked;			/* our hook has been called */
	bool		reload_failed;
	char		path[2][MAXPGPATH];
	char		text[2][MAX_COPY_SIZE];
} LoadedFiles;

static LoadedFiles *shared = NULL;

/* In the postmaster */
static struct
{
	const void *context;		/* NULL if unused */
	FileCopy	file[2];		/* ssl_cert_file and ssl_ca_file */
}			loads[2];
static int	newest = 0;
static bool reload_failed = false;

static void
publish(void)
{
	if (shared == NULL || IsUnderPostmaster)
		return;
	shared->changes++;
	pg_write_barrier();
	shared->hooked |= loads[newest].context != NULL;
	shared->reload_failed = reload_failed;
	for (int i = 0; i < 2; i++)
	{
		const FileCopy *file = &loads[newest].file[i];

		strlcpy(shared->path[i], file->path, MAXPGPATH);
		strlcpy(shared->text[i], loads[newest].context && file->text ? file->text : "", MAX_COPY_SIZE);
	}
	pg_write_barrier();
	shared->changes++;
}

#ifdef USE_OPENSSL
static openssl_tls_init_hook_typ prev_tls_init;

static void
context_freed(void *context, void *data, CRYPTO_EX_DATA *all_data, int index, long argl, void *argp)
{
	/* With a passphrase that is only available at startup, every reload fails and does no harm. */
	if (context == loads[newest].context)
		reload_failed = EnableSSL && (ssl_passphrase_command[0] == '\0' || ssl_passphrase_command_supports_reload);
	for (int i = 0; i < 2; i++)
		if (loads[i].context == context)
			loads[i].context = NULL;
	if (loads[newest].context == NULL)
		newest = 1 - newest;
	publish();
}

static void
context_created(SSL_CTX *context, bool at_start)
{
	static int	index = -1;

	prev_tls_init(context, at_start);
	if (index < 0)
		index = SSL_CTX_get_ex_new_index(0, NULL, NULL, NULL, context_freed);
	newest = 1 - newest;
	loads[newest].context = context;
	reload_failed = false;
	for (int i = 0; i < 2; i++)
	{
		strlcpy(loads[newest].file[i].path, i == 0 ? ssl_cert_file : ssl_ca_file, MAXPGPATH);
		mtm_copy_file(&loads[newest].file[i]);
	}
	publish();
}
#endif

static void
init_area(void *memory)
{
	shared = memory;
	publish();
}

void
mtm_loaded_tls_init(void)
{
	mtm_shared_area_add("multimaster certificates", sizeof(LoadedFiles), 0, init_area);
#ifdef USE_OPENSSL
	prev_tls_init = openssl_tls_init_hook;
	openssl_tls_init_hook = context_created;
#endif
}

bool
mtm_tls_reload_failed(void)
{
	return EnableSSL && shared->reload_failed;
}

/*
 * Replaces the present contents of both files with the loaded ones, unless another library has taken
 * the hook away.  Returns false if a reload has interfered.
 */
bool
mtm_loaded_tls(FileCopy *chain, FileCopy *bundle)
{
	const uint32 changes = shared->changes;

	pg_read_barrier();
	for (int i = 0; shared->hooked && i < 2; i++)
	{
		FileCopy   *file = i == 0 ? chain : bundle;

		strlcpy(file->path, shared->path[i], MAXPGPATH);
		free(file->text);
		file->text = strndup(shared->text[i], MAX_COPY_SIZE - 1);
	}
	pg_read_barrier();
	return changes % 2 == 0 && changes == shared->changes;
}
