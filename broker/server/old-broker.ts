/** The old broker's side of an upgrade: see ../upgrade/messages.ts. */

import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { INDEX_FORMAT } from '../audit/query/index/block-store.ts';
import { FileStorage } from '../audit/write/file-storage.ts';
import { lastmile } from '../common/command-hint.ts';
import { isLoggedIn, type TokenKeys } from '../keys/token-keys.ts';
import { removeStateCopy, STATE_SCHEMA } from '../state/sqlite/database.ts';
import { authenticationSettings } from './config/governed-settings.ts';
import { within } from './process/within.ts';
import { type Serving, type Surroundings, startServing } from './serving.ts';
import type { Peer } from './upgrade/link.ts';
import { messageOf, reached, type TokenReport, type Upgrade } from './upgrade/messages.ts';
import { writeFor } from './upgrade/relay.ts';
import type { Core } from './wiring/core.ts';

/** While it prepares, the new broker is given up after so long without a login, a proof or another call. */
const SILENCE_MS = 60_000;
/** For a change that is under way, such as the making of a key. */
const CHANGE_MS = 30_000;
/** For each of the new broker's two answers during which requests are held. */
const TAKE_OVER_MS = 20_000;
/** For a new broker that is given up to finish its logins. */
const LEAVE_MS = 15_000;
/** Requests that have come still leave for a token for so long: clients without retries would fail on a BUSY. */
const GRACE_MS = 25;
/** What closing and opening state and log may write. */
const LEAST_FREE_BYTES = 16 << 20;

/**
 * @returns what serves in this process afterwards: undefined when the new broker has taken over, or the service is stopping
 * @throws when the new broker failed after the hand-over and this one cannot start again
 */
export async function handOver(
  serving: Serving,
  upgrade: Upgrade,
  around: Surroundings,
): Promise<Serving | undefined> {
  const { core, gateways } = serving;
  const { link, control, log } = around;
  const stateCopy = join(core.config.state, 'state.upgrade.db');
  const fail = async (going: Serving, why: string): Promise<Serving> => {
    await removeStateCopy(stateCopy).catch((error: unknown) =>
      log('warn', 'the copy of the state is left', { error: String(error) }),
    );
    await control.conclude(going.core.audit, why);
    return going;
  };
  let peer: Peer | undefined;
  let takeTokensBack: (() => void) | undefined;
  try {
    await requireRoom(core);
    const checkPins = core.tokens.workers.pins.checkForUpgrade();
    await core.store.copyTo(stateCopy).catch((cause: unknown) => {
      throw new Error(`the state cannot be copied to ${stateCopy}: ${messageOf(cause)}`, { cause });
    });
    takeTokensBack = core.reconciling.reconciler.shareTokens();
    peer = link.startPeer(upgrade.program);
    peer.send('offer', {
      ...upgrade,
      stateCopy,
      stateSchema: STATE_SCHEMA,
      stateDirectory: core.config.state,
      logDirectory: core.config.audit.directory,
      policyHash: core.policy.current.hash,
      administrators: core.config.administrators,
      authentication: authenticationSettings(core.config),
      issuerKeys: core.issuers.held,
      indexFormat: INDEX_FORMAT,
    });
    reached('offered', log);
    await untilHolding(peer, core, checkPins);
  } catch (error) {
    await peer?.end(LEAVE_MS);
    takeTokensBack?.();
    return fail(serving, messageOf(error));
  }

  around.metricsListener?.hold();
  await gateways.finish(core, GRACE_MS);
  reached('finished', log);
  // All is closed even so, and the new broker finds in the log what could not be written beside it.
  await core
    .release()
    .catch((error: unknown) =>
      log('error', 'state and log were not closed in order', { error: String(error) }),
    );
  peer.send('released', { logSize: core.audit.size, credentials: core.attesting.credentials.handOver() });
  reached('released', log);
  const problem = await answerOf(peer, 'serving').then(() => undefined, messageOf);
  const looks = core.consumers.handOver();
  peer.send('consumers', { looks });
  // Not before: ending them takes time from the new broker, and verifiers are served until it publishes.
  const unpublished = Promise.resolve(serving.publication?.stop({ lingerMs: 1_000 })).then(() =>
    peer.send('unpublished', {}),
  );
  const ended = Promise.all([unpublished, gateways.stop(), core.close()]);
  try {
    if (problem === undefined) {
      // At once: a scraper that reached both in turn would see its counters begin again and again.
      await around.metricsListener?.close(1_000);
      return undefined;
    }
    around.metricsListener?.starting({ isWaiting: false });
    // A start would fail, and the service would end with it. Connections wait meanwhile.
    for (
      let full = await fullDisk(core);
      full !== undefined && !link.isStopped;
      full = await fullDisk(core)
    ) {
      log('error', 'upgrade: no broker can start until there is room', { directory: full });
      await within(1_000, link.stopped);
    }
    if (link.isStopped) return undefined;
    // Its credentials are not taken back: the new broker may have revoked some. Workloads attest again.
    const again = await startServing(core.config, around, true, unpublished);
    again.core.consumers.takeOver(looks);
    return await fail(again, problem);
  } finally {
    await ended;
  }
}

/** @throws Error why the upgrade is given up: this broker has not stopped serving */
async function untilHolding(peer: Peer, core: Core, checkPins: () => void): Promise<void> {
  const { config } = core;
  // Now as well: on an idle broker, only the entries of the new one's logins would begin the next segment.
  core.audit.endSegment();
  const silent = Promise.withResolvers<never>();
  const timer = setTimeout(
    () => silent.reject(new Error(`it has done nothing for ${SILENCE_MS / 1000} s`)),
    SILENCE_MS,
  );
  const answered = writeFor(peer, core.writer, () => timer.refresh());
  const ready = await Promise.race([peer.expect('ready'), silent.promise]).finally(() => clearTimeout(timer));
  if (ready === undefined) throw new Error(await peer.gone);
  const losses = lossesWith(ready.tokens, core.keys);
  if (losses.length > 0)
    throw new Error(
      `it could not serve all that is served now: ${losses.slice(0, 5).join('; ')}${losses.length > 5 ? `; and ${losses.length - 5} more` : ''}`,
    );
  await requireRoom(core);
  await shortenTail(core.audit);
  for (const until = performance.now() + CHANGE_MS; core.audit.settledSize === undefined; await pause(5))
    if (performance.now() > until)
      throw new Error(
        `keys or tokens were being changed for ${CHANGE_MS / 1000} s without a pause: ${lastmile`audit query`} shows by whom`,
      );
  // The new broker may have read the file before that change, and would bring back what it has taken away.
  if (core.config !== config) throw new Error('lastmile.yaml was reloaded meanwhile: upgrade again');
  checkPins();
  peer.send('accept', {});
  await answerOf(peer, 'holding');
  await answered();
}

/** Leaves little for this broker to publish and for the next to read while requests are held. */
async function shortenTail(audit: Core['audit']): Promise<void> {
  audit.endSegment();
  // The second round takes what came during the first. A log key that is away is no reason not to go on.
  for (let round = 0; round < 2; round++) await Promise.allSettled([audit.publish()]);
}

/** @throws Error when it does not come; the new broker is gone then */
async function answerOf(peer: Peer, name: 'holding' | 'serving'): Promise<void> {
  const [answer] = (await within(TAKE_OVER_MS, Promise.all([peer.expect(name)]))) ?? ['late'];
  if (typeof answer === 'object') return;
  const why = await peer.end(0);
  throw new Error(
    answer === 'late' ? `it was not ${name} within ${TAKE_OVER_MS / 1000} s, and was killed` : why,
  );
}

/** A broker that serves gets over a full disk by itself; one that has to open state and log may not. */
async function requireRoom(core: Core): Promise<void> {
  const full = await fullDisk(core);
  if (full !== undefined) throw new Error(`the disk of ${full} is full: make room`);
  if (core.audit.failure !== undefined) throw core.audit.failure;
}

async function fullDisk({ config }: Core): Promise<string | undefined> {
  for (const directory of [config.state, config.audit.directory])
    if ((await new FileStorage(directory).freeBytes()) < LEAST_FREE_BYTES) return directory;
  return undefined;
}

/** Tokens and keys that work here and not in the new broker. What works in neither keeps nobody from upgrading. */
function lossesWith(reports: readonly TokenReport[], keys: TokenKeys): readonly string[] {
  return keys.tokens.filter(isLoggedIn).flatMap((token) => {
    const { problem, unusable } = reports.find(({ name }) => name === token.name) ?? {
      problem: 'it is not in lastmile.yaml',
      unusable: [],
    };
    if (problem !== '') return [`token ${token.name}: ${problem}`];
    const proven = new Set(keys.report(token).proven);
    return unusable
      .filter(([key]) => proven.has(key))
      .map(([key, why]) => `${key} on token ${token.name}: ${why}`);
  });
}
