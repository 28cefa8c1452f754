/** Defines the options and the report of `lastmile doctor`. */

import type { LOGINS, ObjectQuery, TokenConfig } from '../../../hsm-adapters/adapter.ts';
import type { Owner } from '../../common/fs/replace-file.ts';

export interface DoctorReport {
  readonly module: string;
  readonly user: string;
  /** Paths that this user cannot read. If there are any, the token list may be incomplete. */
  readonly closed: readonly string[];
  readonly profile: DoctorProfile;
  readonly library: { readonly manufacturer: string; readonly description: string; readonly version: string };
  readonly tokens: readonly DoctorToken[];
  /** Slots that did not respond, each with its error code. */
  readonly silentSlots: readonly string[];
  /** Undefined if no PIN was given. */
  readonly examined: DoctorExamination | undefined;
  /** Set with `examined`. */
  readonly verdict?: DoctorVerdict | undefined;
  /** The recommended section of lastmile.yaml. Undefined if no token was selected, or the broker would refuse it. */
  readonly recommended: string | undefined;
  /** The same settings as arguments of `init --production`. Undefined for a token that is already configured. */
  readonly initOptions?: readonly string[] | undefined;
  /** The token's complete `overrides`, as in lastmile.yaml: the configured ones and the confirmed corrections. */
  readonly overrides?: object | undefined;
  /** Most serious first. */
  readonly findings: readonly string[];
}

interface DoctorProfile {
  readonly name: string;
  readonly chosen: 'given' | 'recognised' | 'nothing recognised';
  readonly module: string;
  readonly tested: string;
  readonly transport: string;
  readonly pin: string;
  readonly lockout: string;
  readonly sessions: string;
}

export interface DoctorToken {
  readonly label: string;
  readonly serial: string;
  readonly manufacturer: string;
  readonly model: string;
  readonly firmware: string;
  readonly initialised: boolean;
  readonly pin: 'not set' | 'fine' | 'wrong ones were tried' | 'one try left' | 'locked';
  /** Undefined if the token reports no limit. */
  readonly maxSessions: number | undefined;
  readonly mechanisms: readonly {
    readonly name: string;
    readonly minKeySize: number;
    readonly maxKeySize: number;
    readonly uses: readonly string[];
  }[];
}

export interface DoctorExamination {
  readonly token: string;
  readonly login: 'accepted' | 'rejected' | 'deferred' | 'error' | 'not-tried';
  readonly loginDetail: string | undefined;
  readonly sessions: { readonly opened: number; readonly refusedWith: string | undefined } | undefined;
  readonly algorithms: readonly {
    readonly algorithm: string;
    readonly works: boolean;
    readonly why: string | undefined;
    /** True if the result contradicts the HSM profile. */
    readonly unexpected: boolean;
    /** Set if the algorithm works with an existing key, but `keys create` would fail. */
    readonly notCreated?: string | undefined;
    /** True if it fails as configured, but works with the recommended overrides. */
    readonly worksWithOverrides?: true | undefined;
  }[];
  /** Replication by key type, with the recommended overrides. */
  readonly wrapping: readonly {
    readonly type: string;
    readonly works: boolean;
    readonly why: string | undefined;
  }[];
  /** The algorithm to create the log key with, given the recommended overrides. Undefined if the test did not finish. */
  readonly logKey: 'Ed25519' | 'ES256' | 'none' | undefined;
  /** Deviations from the profile. If `isFixed`, the recommended overrides cover it. */
  readonly quirks: readonly { readonly says: string; readonly isFixed: boolean }[];
  readonly loads: readonly DoctorLoad[];
  /** CKA_IDs of test keys that may remain on the token. */
  readonly left: readonly string[];
  /** For `crashed` and `hung`, `endDetail` names the step that was running. */
  readonly end: 'done' | 'failed' | 'crashed' | 'hung';
  readonly endDetail: string | undefined;
}

export interface DoctorLoad {
  readonly algorithm: string;
  readonly sessions: number;
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** The number of wrong results. `failed` counts operations that returned an error. */
  readonly wrong: number;
  readonly failed: number;
}

/** What a broker can do with the token, given the recommended settings. */
export interface DoctorVerdict {
  readonly result: 'usable' | 'unusable' | 'undecided';
  /** A fixed phrase, set unless the token is usable. */
  readonly why?: string;
  readonly keys: 'created' | 'existing';
  readonly algorithms: readonly QualifiedAlgorithm[];
  /** The recommended size of the session pool. */
  readonly sessions: number;
}

export interface QualifiedAlgorithm {
  readonly algorithm: string;
  readonly works: boolean;
  readonly failedAt?: 'create' | 'import' | 'use' | 'restart' | 'load';
  readonly why?: string | undefined;
  /** The existing key has usages beyond this algorithm's, so its import needs `--as-is`. */
  readonly needsAsIs?: true;
}

export type ExistingKeyName = Pick<ObjectQuery, 'ckaId' | 'label'>;

export interface DoctorOptions {
  /** An absolute path. If undefined, the configured token's module or the distribution's SoftHSM2 is used. */
  readonly module: string | undefined;
  readonly profile: string | undefined;
  readonly label: string | undefined;
  readonly serial: string | undefined;
  /** An absolute path. */
  readonly pinFile: string | undefined;
  readonly login?: (typeof LOGINS)[number] | undefined;
  /** The module's working directory, as an absolute path. */
  readonly directory: string;
  readonly environment: Readonly<Record<string, string>>;
  /** The module's user in place of a token worker's, if this process is root. */
  readonly user?: Owner | undefined;
  /** Supplementary groups for the module's user. */
  readonly groups?: readonly string[];
  readonly overrides?: TokenConfig['overrides'];
  /** The path of lastmile.yaml and a token's name in it. If set, the settings above are read from that token. */
  readonly config: { readonly path: string; readonly token: string } | undefined;
  /** If set, first initialises a token with this label, using `pinFile` for its user PIN. */
  readonly initialise: { readonly label: string; readonly soPinFile: string } | undefined;
  readonly sessions: number;
  readonly measureMs: number;
  readonly hangLimitMs: number;
  /** If there are any, the token is judged by these keys, and none is created. */
  readonly keys?: readonly ExistingKeyName[];
  readonly onProgress?: ((step: string) => void) | undefined;
  readonly warn?: ((message: string) => void) | undefined;
}
