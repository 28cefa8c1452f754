/** The options of `lastmile workload` and `lastmile client add`. */

import type { Algorithm } from '../../../../hsm-adapters/algorithms.ts';
import type { ConnectionFlags } from '../../shared/connection.ts';
import type { CaFlags } from '../ca/authority/own-ca.ts';

export interface RemoveFlags extends ConnectionFlags {
  readonly dryRun?: boolean;
}

type Identity = 'csr' | 'spiffeId' | 'kubernetes' | 'github' | 'gitlab';
type Detail = 'ownerId' | 'repositoryId' | 'ref' | 'issuer' | 'jwksFile';

export interface AddFlags extends RemoveFlags, CaFlags, Partial<Record<Identity | Detail, string>> {
  readonly key: string;
  readonly allow: readonly string[];
  readonly algorithm?: Algorithm;
  readonly atOnce?: boolean;
}

/** The options that decide a client's files. */
export interface FileFlags extends RemoveFlags, CaFlags {
  readonly csr?: string;
  readonly spiffeId?: string;
}

export interface ClientFlags extends FileFlags {
  readonly role?: string;
}
