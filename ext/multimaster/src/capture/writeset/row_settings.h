/*-------------------------------------------------------------------------
 *
 * row_settings.h
 *		Fast access to the settings under which a row's expressions are evaluated.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_ROW_SETTINGS_H
#define MTM_ROW_SETTINGS_H

/* The current value of the setting in mtm_row_defaults[i].  The next call may overwrite it. */
extern const char *mtm_row_setting(int i);

#endif							/* MTM_ROW_SETTINGS_H */
