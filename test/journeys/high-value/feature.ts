/** The interface between the high-value journey and each feature that it tests. */

import type { TestContext } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { Guide, Reader } from '../../fakes/commands/guide.ts';
import type { Site } from '../harness/site.ts';

/** Three production brokers that share PostgreSQL and the SoftHSM2 token `hsm`, whose first PIN is 123456. */
export interface Deployment {
  readonly sites: readonly Site[];
  /** The first site. It holds the workloads' identities, and guides run in its shell. */
  readonly home: Site;
  /** Runs commands at `home`, without a shell. Audit commands read all three brokers. */
  readonly operator: ReturnType<Site['as']>;
  /** Disposed when the journey ends. */
  readonly opened: AsyncDisposableStack;
  /** Opens a page at `home`. Its commands run as the operator unless they name another identity. */
  guide(page: string, reader?: Partial<Reader>): Guide;
  /** Returns an SDK client for one of `home`'s identities, connected to one broker. Each stage gets new clients. */
  client(identity: string, at?: Site): Promise<LastmileClient>;
  /** Changes the policy, and waits until every broker enforces it. */
  changePolicy(edit: Parameters<Site['editPolicy']>[0]): Promise<void>;
}

/** A check that the journey reports as a test, and what it shows. */
type Step = readonly [name: string, run: (deployment: Deployment, test: TestContext) => Promise<unknown>];

export type Stage =
  'first use' | 'rotation' | 'crash' | 'upgrade' | 'database restore' | 'backup restore' | 'cluster loss';

export interface Feature {
  /** Runs before any broker starts. Edit each site's configuration, but only `home`'s policy, which the others copy. */
  configure?(deployment: Deployment): Promise<void>;
  /** Runs whenever a broker has started, before the journey waits for its token. */
  started?(deployment: Deployment, site: Site): Promise<void>;
  /** The keys that the rotation stage takes to their next version. */
  readonly keys?: readonly string[];
  /**
   * Wraps a stage's event, and must call `event` once. The crash kills and restarts the second broker. The upgrade
   * replaces `home`'s broker. The database returns to a snapshot from before the crash. `home` is restored from a backup
   * that was also taken before the crash. After the cluster's loss, only `home` returns, from that backup and with a new log.
   */
  readonly around?: Partial<
    Record<Stage, (deployment: Deployment, event: () => Promise<void>) => Promise<void>>
  >;
  /** Run in order after each stage's event, when the brokers are ready. */
  readonly steps: Partial<Record<Stage, readonly Step[]>>;
  /** Runs after the steps of every stage. Keep it cheap. */
  readonly always?: Step;
}
