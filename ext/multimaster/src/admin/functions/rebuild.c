/*-------------------------------------------------------------------------
 *
 * rebuild.c
 *		mtm.page_digests(), which "mtm node rebuild" calls on the node that it copies.
 *
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/stat.h>

#include "access/htup_details.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/builtins.h"

#include "base/node/node.h"
#include "page_digests.h"

PG_FUNCTION_INFO_V1(mtm_page_digests);

/*
 * page_digests(path text, key bytea)
 *
 * Returns the length of a file in the data directory and the digests of its pages, or NULL if it does
 * not exist.
 */
Datum
mtm_page_digests(PG_FUNCTION_ARGS)
{
	char	   *path = text_to_cstring(PG_GETARG_TEXT_PP(0));
	bytea	   *key = PG_GETARG_BYTEA_PP(1);
	bytea	   *digests;
	struct stat st;
	int64		length = 0;
	int64		asked = 0;
	MtmRow		row;
	int			fd;

	canonicalize_path(path);
	if (!path_is_relative_and_below_cwd(path))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("path \"%s\" must be relative, and below the data directory", path)));
	if (VARSIZE_ANY_EXHDR(key) != MTM_DIGEST_KEY_BYTES)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the key must have %d bytes", MTM_DIGEST_KEY_BYTES)));
	/* Without O_NONBLOCK, opening a named pipe would block until it has a writer. */
	fd = OpenTransientFile(path, O_RDONLY | O_NONBLOCK);
	if (fd < 0 && errno == ENOENT)
		PG_RETURN_NULL();
	if (fd < 0 || fstat(fd, &st) != 0)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not open file \"%s\" for reading: %m", path)));

	/* We can ignore data that is appended from now on.  As with any base backup, WAL replay restores it. */
	digests = palloc(VARHDRSZ + mtm_digest_pages(st.st_size) * MTM_DIGEST_BYTES);
	while (length == asked && asked < st.st_size)
	{
		CHECK_FOR_INTERRUPTS();
		asked = Min(length + MTM_DIGEST_STEP, st.st_size);
		length = mtm_digest_file(fd, length, asked, (unsigned char *) VARDATA_ANY(key), (unsigned char *) VARDATA(digests));
	}
	if (length < 0)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not read file \"%s\": %m", path)));
	CloseTransientFile(fd);
	SET_VARSIZE(digests, VARHDRSZ + mtm_digest_pages(length) * MTM_DIGEST_BYTES);

	mtm_row_begin(&row, fcinfo);
	mtm_row_bigint(&row, "length", length);
	mtm_row_set(&row, "digests", PointerGetDatum(digests));
	return mtm_row_result(&row);
}
