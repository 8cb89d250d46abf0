/*-------------------------------------------------------------------------
 *
 * locale.h
 *		Locale settings.  utils/pg_locale.h, where they are declared, wants the
 *		headers of ICU since PostgreSQL 17.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_LOCALE_H
#define MTM_COMPAT_LOCALE_H

extern PGDLLIMPORT char *locale_monetary;

#endif							/* MTM_COMPAT_LOCALE_H */
