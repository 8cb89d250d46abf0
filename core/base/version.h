/*-------------------------------------------------------------------------
 *
 * version.h
 *		The release of this source, and the oldest release that it works with.
 *
 * Members tell each other their release as a number, in which 1.2.3 is 10203.
 * No two releases may share that number.
 *
 *-------------------------------------------------------------------------
 */
#ifndef VERSION_H
#define VERSION_H

#define MTM_VERSION			"2.0.0"
#define MTM_PRODUCT_VERSION	20000

/*
 * Members and SQL objects must have at least this release.  Stored data of
 * every earlier release still opens.
 */
#define MTM_MINIMUM_VERSION	"1.9"
#define MTM_MINIMUM_RELEASE	10900

#endif							/* VERSION_H */
