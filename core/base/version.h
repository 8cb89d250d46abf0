/*-------------------------------------------------------------------------
 *
 * version.h
 *		The release that this source is.
 *
 * Members tell each other this number, and conclude from it which versions of
 * messages the other speaks: wire_version_of().  So a release with another
 * version of a format has another number, too.
 *
 *-------------------------------------------------------------------------
 */
#ifndef VERSION_H
#define VERSION_H

#define MTM_VERSION			"1.9.0"
#define MTM_PRODUCT_VERSION	10900

#endif							/* VERSION_H */
