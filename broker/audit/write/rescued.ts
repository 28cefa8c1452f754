/**
 * Entries that were acknowledged and not yet published when a log halted. Their segment may be gone with its directory, so they
 * are saved elsewhere, as one segment, and the next start puts them back or refuses the log.
 */

/** In the broker's state directory. */
export const RESCUED = 'audit-rescued';
