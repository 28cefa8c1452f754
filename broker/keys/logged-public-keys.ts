/** Binds the public keys that no self-test covers, such as those of destroyed versions, in the audit log. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { AuditLog } from '../audit/entry/entry.ts';
import { CATALOG_RECORD } from '../audit/entry/entry-details.ts';
import { countAll, type Group, type LogQueries } from '../audit/query/queries.ts';
import type { Log } from '../common/telemetry/log.ts';
import { everyObject, type KeyCatalog, type KeyVersion, type TokenObject } from './key-catalog.ts';
import { catalogRecord } from './public-key-entries.ts';
import type { TokenKeys } from './token-keys.ts';

interface Options {
  readonly catalog: Pick<KeyCatalog, 'all'>;
  readonly keys: Pick<TokenKeys, 'settled' | 'bindings'>;
  readonly audit: Pick<AuditLog, 'append'>;
  readonly queries: () => LogQueries;
  readonly log: Log;
}

interface Replica {
  readonly version: KeyVersion;
  readonly object: TokenObject;
}

const RETRY_MS = 60_000;

/** Runs `recordPublicKeys` in the background until it has succeeded. Disposing of the result stops it. */
export function startRecordingPublicKeys(options: Options, retryMs: number = RETRY_MS): Disposable {
  const stop = new AbortController();
  const { signal } = stop;
  const run = async (): Promise<void> => {
    while (!signal.aborted) {
      try {
        await recordPublicKeys(options, signal);
        return;
      } catch (error) {
        if (signal.aborted) return;
        options.log('warn', 'cannot record public keys in the audit log yet', { error: String(error) });
      }
      await sleep(retryMs, undefined, { signal, ref: false }).catch(() => undefined);
    }
  };
  void run();
  return { [Symbol.dispose]: () => stop.abort() };
}

/**
 * Waits for the pending self-tests, then writes an entry for each public key that this log still lacks. It calls no
 * token. The log is its only state, so it is idempotent and continues after a crash.
 */
export async function recordPublicKeys(options: Options, signal: AbortSignal): Promise<void> {
  await options.keys.settled();
  signal.throwIfAborted();
  const untested = untestedReplicas(options);
  if (untested.length === 0) return;
  const queries = options.queries();
  const allowed = { kind: 'key-proof', decision: 'allow' };
  const { groups } = await countAll(queries, allowed, ['key', 'version', 'token', 'operation']);
  const logged = Map.groupBy(groups, ({ values: [key, version, token] }) => `${key}#${version} ${token}`);
  // One entry at a time, so that a request's entry never queues behind thousands.
  for (const { version, object } of untested) {
    const isLogged = await hasDigest(queries, logged.get(`${version.id} ${object.tokenSerial}`) ?? []);
    signal.throwIfAborted();
    if (!isLogged) await options.audit.append(catalogRecord(version, object));
  }
}

/** Lists the replicas with a public key that have not passed a self-test in their token's current login. */
function untestedReplicas({ catalog, keys }: Options): Replica[] {
  return catalog.all().flatMap((version) => {
    const covered = new Set(keys.bindings(version.id).map(({ token }) => token.knownSerial));
    const replicas: Replica[] = [];
    for (const object of everyObject(version)) {
      if (object.publicKey.length === 0 || covered.has(object.tokenSerial)) continue;
      covered.add(object.tokenSerial);
      replicas.push({ version, object });
    }
    return replicas;
  });
}

/** The index does not hold digests, and older self-tests may have none, so this reads the newest test. */
async function hasDigest(queries: LogQueries, groups: readonly Group[]): Promise<boolean> {
  if (groups.length === 0) return false;
  if (groups.some(({ values }) => values[3] === CATALOG_RECORD)) return true;
  const newest = Math.max(...groups.map(({ lastLeaf }) => lastLeaf));
  const { entries } = await queries.page({}, { from: newest, before: newest + 1, limit: 1 });
  return entries[0]?.entry.detail?.['publicKeySha256'] !== undefined;
}
