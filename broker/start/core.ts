/** What `openCore` of broker.ts hands to those who serve, upgrade and initialise. */

import type { Sequencer } from '../audit/sequencer.ts';
import type { ConfigInForce } from '../in-force/config-in-force.ts';
import type { FilesInForce } from '../in-force/files-in-force.ts';
import type { KeyAdministration } from '../keys/key-administration.ts';
import type { KeyCatalog } from '../keys/key-catalog.ts';
import type { TokenKeys } from '../keys/token-keys.ts';
import type { PolicyHolder } from '../policy-in-force/policy-in-force.ts';
import type { StateStore } from '../state/database.ts';
import type { Metrics } from '../telemetry/metrics.ts';
import type { Listenable } from './listening.ts';
import type { Parts } from './parts.ts';
import type { Writer } from './upgrade/relay.ts';

/** The broker without its listeners: what `init` needs to make keys, and what `serve` puts gateways in front of. */
export interface Core
  extends Listenable,
    Pick<Parts, 'tokens' | 'consumers' | 'issuers' | 'attesting' | 'reconciling' | 'notServing'> {
  /** `config` is its `current`. */
  readonly configuration: ConfigInForce;
  readonly administration: KeyAdministration;
  readonly catalog: KeyCatalog;
  readonly keys: TokenKeys;
  readonly audit: Sequencer;
  readonly policy: PolicyHolder;
  readonly metrics: Pick<Metrics, 'text'>;
  readonly warnings: () => readonly string[];
  /** Of files that count from the next start on alone. */
  readonly files: Pick<FilesInForce, 'warnings'>;
  /** What `lastmile config reload` does. @throws Failure, AuditError */
  readonly reload: (by: string) => Promise<unknown>;
  /** Writes the software generation; requests refer to it. */
  readonly announce: () => Promise<void>;
  readonly store: Pick<StateStore, 'copyTo'>;
  readonly writer: Writer;
  /** The first part of `close`: another broker can have state and log then, while the token workers are still there. */
  release(): Promise<void>;
  close(): Promise<void>;
}
