/** Defines the types for paging through a workload's own audit trail. */

import type { Bytes } from './bytes.ts';

/** The input of `getTrail`. Set `since` and `until` (RFC 3339, default now) at first, and `pageToken` afterwards. */
export interface TrailQuestion {
  readonly since?: string;
  readonly until?: string;
  readonly pageToken?: string;
}

/** One page of an audit trail. `GetTrailResponse` in key_use.proto describes the fields. */
export interface TrailPage {
  readonly content: Bytes;
  readonly nextPageToken: string;
  readonly subject: string;
  readonly origin: string;
  readonly until: string;
  readonly verifierKeys: readonly string[];
}
