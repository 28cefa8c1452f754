/** Implements the old broker's side of an upgrade. upgrade/messages.ts describes the protocol. */

import { setTimeout as pause } from 'node:timers/promises';
import { INDEX_FORMAT } from '../audit/query/index/block-store.ts';
import { FileStorage } from '../audit/write/file-storage.ts';
import { lastmile } from '../base/command-hint.ts';
import { messageOf } from '../base/unknown.ts';
import { statePath } from '../common/state-files/names.ts';
import { VERSION } from '../common/telemetry/version.ts';
import { removeStateCopy, STATE_SCHEMA } from '../state/sqlite/database.ts';
import { authenticationSettings } from './config/governed-settings.ts';
import { waitAtMost } from './process/timeout.ts';
import { type ProcessContext, type Serving, startServing } from './serving.ts';
import type { Peer } from './upgrade/link.ts';
import { reportUpgradeStep, type Upgrade } from './upgrade/messages.ts';
import { findRegressions } from './upgrade/regressions.ts';
import { serveRelayedCalls } from './upgrade/relay.ts';
import { offeredFeatures } from './upgrade/rollback.ts';
import type { Core } from './wiring/core.ts';

/** The upgrade aborts if the new broker makes no call, such as a login or self-test, for this long. */
const INACTIVITY_TIMEOUT_MS = 60_000;
/** How long to wait for a change in progress, such as key creation. */
const CHANGE_MS = 30_000;
/** The timeout for each of the two replies that the new broker sends while requests are held. */
const TAKE_OVER_MS = 20_000;
/** How long the new broker gets to finish its logins after the upgrade is aborted. */
const ABORT_GRACE_MS = 15_000;
/** How long accepted requests may still be dispatched to a token. Clients that do not retry would fail on `BUSY`. */
const GRACE_MS = 25;
/** Enough free space to close and reopen the state and the audit log. */
const MIN_FREE_BYTES = 16 << 20;

/**
 * Resumes serving if the upgrade fails. Returns the broker that now serves in this process, if any.
 * @throws if the new broker failed after the handover and this one cannot restart
 */
export async function handOver(
  serving: Serving,
  upgrade: Upgrade,
  context: ProcessContext,
): Promise<Serving | undefined> {
  const { core, gateways } = serving;
  const { link, control, log } = context;
  const stateCopy = statePath(core.config.state, 'upgradeState');
  const fail = async (going: Serving, why: string): Promise<Serving> => {
    await removeStateCopy(stateCopy).catch((error: unknown) =>
      log('warn', 'the copy of the state could not be removed', { error: String(error) }),
    );
    await control.conclude(going.core.audit, why);
    return going;
  };
  let peer: Peer | undefined;
  let takeTokensBack: (() => void) | undefined;
  try {
    await requireDiskSpace(core);
    const checkPins = core.tokens.workers.pins.checkForUpgrade();
    await core.store.copyTo(stateCopy).catch((cause: unknown) => {
      throw new Error(`the state cannot be copied to ${stateCopy}: ${messageOf(cause)}`, { cause });
    });
    takeTokensBack = core.reconciling.reconciler.suspendForUpgrade();
    peer = link.startPeer(upgrade.program);
    peer.send('offer', {
      ...upgrade,
      version: VERSION,
      stateCopy,
      stateSchema: STATE_SCHEMA,
      stateDirectory: core.config.state,
      logDirectory: core.config.audit.directory,
      policyHash: core.policy.current.hash,
      administrators: core.config.administrators,
      authentication: authenticationSettings(core.config),
      issuerKeys: core.issuers.held,
      indexFormat: INDEX_FORMAT,
      features: offeredFeatures(),
    });
    reportUpgradeStep('offered', log);
    await untilHolding(peer, core, checkPins);
  } catch (error) {
    await peer?.end(ABORT_GRACE_MS);
    takeTokensBack?.();
    return fail(serving, messageOf(error));
  }

  context.metricsListener?.hold();
  await gateways.finish(core, GRACE_MS);
  reportUpgradeStep('finished', log);
  // Everything is closed even if this fails. The new broker recovers any unwritten state from the audit log.
  await core
    .release()
    .catch((error: unknown) =>
      log('error', 'the state and the audit log were not closed cleanly', { error: String(error) }),
    );
  peer.send('released', { logSize: core.audit.size, credentials: core.attesting.credentials.handOver() });
  reportUpgradeStep('released', log);
  const problem = await awaitReply(peer, 'serving').then(() => undefined, messageOf);
  const looks = core.consumers.handOver();
  peer.send('consumers', { looks });
  // Stop the children only now: earlier would slow the new broker, and verifiers need the old publication gateway.
  const unpublished = Promise.resolve(serving.publication?.stop({ lingerMs: 1_000 })).then(() =>
    peer.send('unpublished', {}),
  );
  const ended = Promise.all([unpublished, gateways.stop(), core.close()]);
  try {
    if (problem === undefined) {
      // Close immediately. A scraper that alternated between the two brokers would see repeated counter resets.
      await context.metricsListener?.close(1_000);
      return undefined;
    }
    context.metricsListener?.starting({ isWaiting: false });
    // Restarting on a full disk would terminate the service, so wait for free space while connections queue.
    for (
      let full = await fullDisk(core);
      full !== undefined && !link.isStopped;
      full = await fullDisk(core)
    ) {
      log('error', 'upgrade: no broker can start until disk space is freed', { directory: full });
      await waitAtMost(1_000, link.stopped);
    }
    if (link.isStopped) return undefined;
    // Do not restore the handed-over credentials, because the new broker may have revoked some. Workloads attest again.
    const again = await startServing(core.config, context, true, unpublished);
    again.core.consumers.takeOver(looks);
    return await fail(again, problem);
  } finally {
    await ended;
  }
}

/** This broker keeps serving while it waits. @throws Error with the reason to abort the upgrade */
async function untilHolding(peer: Peer, core: Core, checkPins: () => void): Promise<void> {
  const { config } = core;
  // End the segment early too: on an idle broker, only the new broker's logins would start the next one.
  core.audit.endSegment();
  const silent = Promise.withResolvers<never>();
  const timer = setTimeout(
    () => silent.reject(new Error(`it made no progress for ${INACTIVITY_TIMEOUT_MS / 1000} s`)),
    INACTIVITY_TIMEOUT_MS,
  );
  const answered = serveRelayedCalls(peer, core.writer, () => timer.refresh());
  const ready = await Promise.race([peer.expect('ready'), silent.promise]).finally(() => clearTimeout(timer));
  if (ready === undefined) throw new Error(await peer.gone);
  const losses = await findRegressions(ready.tokens, core.keys);
  if (losses.length > 0)
    throw new Error(
      `it cannot use all the tokens and keys that work now: ${losses.slice(0, 5).join('; ')}${losses.length > 5 ? `; and ${losses.length - 5} more` : ''}`,
    );
  await requireSvidApplied(core);
  await requireDiskSpace(core);
  await shortenTail(core.audit);
  for (const until = performance.now() + CHANGE_MS; core.audit.settledSize === undefined; await pause(5))
    if (performance.now() > until)
      throw new Error(
        `keys or tokens were being changed for ${CHANGE_MS / 1000} s without a pause: ${lastmile`audit query`} shows by whom`,
      );
  // The new broker may have read the file before the reload, and would restore access that the reload removed.
  if (core.config !== config) throw new Error('lastmile.yaml was reloaded meanwhile: upgrade again');
  checkPins();
  peer.send('accept', {});
  await awaitReply(peer, 'holding');
  await answered();
}

/** Publishes the audit log's tail, so that little remains to be published or read while requests are held. */
async function shortenTail(audit: Core['audit']): Promise<void> {
  audit.endSegment();
  // The second round covers entries written during the first. An unavailable log key must not block the upgrade.
  for (let round = 0; round < 2; round++) await Promise.allSettled([audit.publish()]);
}

/** @throws Error if no reply arrives in time; the new broker has exited by then */
async function awaitReply(peer: Peer, name: 'holding' | 'serving'): Promise<void> {
  const [answer] = (await waitAtMost(TAKE_OVER_MS, Promise.all([peer.expect(name)]))) ?? ['late'];
  if (typeof answer === 'object') return;
  const why = await peer.end(0);
  throw new Error(
    answer === 'late' ? `it was not ${name} within ${TAKE_OVER_MS / 1000} s, and was killed` : why,
  );
}

/** The new broker presents whatever its source has, as at any start. */
async function requireSvidApplied({ tls }: Core): Promise<void> {
  await tls.poll();
  if (tls.svidRefusal !== '') {
    throw new Error(`it would present a certificate that this broker rejected: ${tls.svidRefusal}`);
  }
}

/** A running broker recovers from a full disk, but a starting one may fail to open the state and the log. */
async function requireDiskSpace(core: Core): Promise<void> {
  const full = await fullDisk(core);
  if (full !== undefined) throw new Error(`the disk of ${full} is full: free some space`);
  if (core.audit.failure !== undefined) throw core.audit.failure;
}

async function fullDisk({ config }: Core): Promise<string | undefined> {
  for (const directory of [config.state, config.audit.directory])
    if ((await new FileStorage(directory).freeBytes()) < MIN_FREE_BYTES) return directory;
  return undefined;
}
