/*-------------------------------------------------------------------------
 *
 * minor.h
 *		Functions that a minor release of PostgreSQL brought.
 *
 * A library that was built with them loads on an older minor release, too:
 * references to them are weak.  The makefiles include this file before every
 * source, since headers of PostgreSQL call such functions as well.
 * tests/upgrade/020_minor.t finds the next one.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_MINOR_H
#define MTM_COMPAT_MINOR_H

/* heap_getattr() calls it for rows that only a server which has it marks */
#pragma weak heap_datum_check

#endif							/* MTM_COMPAT_MINOR_H */
