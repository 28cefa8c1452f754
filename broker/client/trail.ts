/** A workload's own audit trail, in pages. */

/** `since` and `until` (RFC 3339; default: now) for the first page, then `pageToken`. */
export interface TrailQuestion {
  readonly since?: string;
  readonly until?: string;
  readonly pageToken?: string;
}

/** See `GetTrailResponse` in key_use.proto. */
export interface TrailPage {
  readonly content: Uint8Array;
  readonly nextPageToken: string;
  readonly subject: string;
  readonly origin: string;
  readonly until: string;
  readonly verifierKeys: readonly string[];
}
