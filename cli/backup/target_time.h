/*-------------------------------------------------------------------------
 *
 * target_time.h
 *		Reads and prints the times of a restore, as microseconds since 1970.
 *
 *-------------------------------------------------------------------------
 */
#ifndef TARGET_TIME_H
#define TARGET_TIME_H

#include <stdbool.h>
#include <stdint.h>

#define SECOND_US INT64_C(1000000)

/* Returns false unless the text is a time with a zone that has only one meaning */
extern bool target_time_parse(const char *text, int64_t *time_us);
/* In UTC, as "2026-12-30 12:00:00.000000+00" */
extern const char *target_time_text(int64_t time_us);

#endif							/* TARGET_TIME_H */
