/*-------------------------------------------------------------------------
 *
 * noreturn.h
 *		PostgreSQL 18 has pg_noreturn, before the declaration, in place of
 *		pg_attribute_noreturn(), behind it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_NORETURN_H
#define MTM_COMPAT_NORETURN_H

#ifndef pg_noreturn
#define pg_noreturn pg_attribute_noreturn()
#endif

#endif							/* MTM_COMPAT_NORETURN_H */
