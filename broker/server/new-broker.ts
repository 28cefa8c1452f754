/** Implements the new broker's side of an upgrade. upgrade/messages.ts describes the protocol. */

import { removeStateCopy } from '../state/sqlite/database.ts';
import type { LastmileConfig } from './config/config.ts';
import { waitAtMost } from './process/timeout.ts';
import { beginServing, type ProcessContext, type Serving } from './serving.ts';
import { openStandby } from './standby.ts';
import { type Offer, reportUpgradeStep } from './upgrade/messages.ts';
import { Relay } from './upgrade/relay.ts';
import { rollbackBlocker } from './upgrade/rollback.ts';
import { requireOfferInWindow } from './upgrade/window.ts';
import { openCore } from './wiring/broker.ts';
import { Gateways } from './wiring/gateways.ts';

/** Exceeds the old publication gateway's own stop limit, and prevents a hung old broker from locking operators out. */
const UNPUBLISH_MS = 5_000;

/**
 * If the old broker dies at any step, this one continues and recovers the audit log as on a normal start.
 * Returns undefined if told to stop before it holds requests. Releases all resources before it throws.
 */
export async function takeOver(
  config: LastmileConfig,
  offer: Offer,
  context: ProcessContext,
): Promise<Serving | undefined> {
  const { link, sockets, control, log } = context;
  const { peer } = link;
  const relay = new Relay(peer, () => reportUpgradeStep('logging-in', log));
  await requireOfferInWindow(offer, relay, peer);
  control.markAsNewBroker(offer, await rollbackBlocker(offer));
  await using opened = new AsyncDisposableStack();
  const standby = opened.use(await openStandby(config, offer, relay, context));
  // Wait for the logins before any step that can fail, even when stopping, so that every outcome is recorded.
  const proving = () => Promise.race([standby.report(), peer.gone.then(() => [])]);
  await proving();
  context.metricsListener?.starting({ isWaiting: true });
  const gateways = opened.adopt(
    await Gateways.start({ config, tls: standby.tls, sockets, isWaiting: true, log }),
    (open) => open.stop(),
  );
  await standby.tls.startWatching();
  await standby.catchUp();
  peer.send('ready', { tokens: await proving() });
  reportUpgradeStep('ready', log);
  await Promise.race([peer.expect('accept'), link.stopped]);
  if (link.isStopped) return undefined;

  relay.pause();
  gateways.accept();
  peer.send('holding', {});
  reportUpgradeStep('holding', log);
  const released = await peer.expect('released');
  const prepared = await standby.lock(released?.logSize);
  reportUpgradeStep('locked', log);
  const core = opened.adopt(await openCore(config, log, { control, prepared }), (open) => open.close());
  if (released !== undefined) core.attesting.credentials.takeOver(released.credentials);
  await core.announce();
  gateways.answer('workload', core);
  reportUpgradeStep('answering', log);
  await removeStateCopy(offer.stateCopy);
  const serving = await beginServing(core, gateways, context);
  opened.move();
  peer.on('consumers', ({ looks }) => core.consumers.takeOver(looks));
  peer.send('serving', { answersPing: true });
  await waitAtMost(UNPUBLISH_MS, peer.expect('unpublished'));
  gateways.answer('control', core);
  return serving;
}
