/**
 * Names the file that saves acknowledged but unpublished entries when a log halts. Their segment may have been deleted
 * with the log directory, so they are saved elsewhere as one segment. The next start restores them or rejects the log.
 */

/** Located in the broker's state directory. */
export const RESCUED = 'audit-rescued';
