/** Holds the size above which a file is signed by its digest. */

/** The largest message that the broker accepts. */
export const MAX_MESSAGE_BYTES = 1024 * 1024;
