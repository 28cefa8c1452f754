/** Refuses a live upgrade or rollback between releases that are not adjacent. Each of the two brokers checks the other. */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { outsideWindow, SKIP_A_RELEASE } from '../../common/telemetry/release-window.ts';
import type { Peer } from './link.ts';
import type { Offer } from './messages.ts';
import type { Relay } from './relay.ts';

const ADVICE = `go through each release in turn, or stop every broker first (${SKIP_A_RELEASE})`;

/** Runs in the old broker. Returns why the build with this `broker/main.js` may not take over, if it may not. */
export async function programOutsideWindow(program: string): Promise<string | undefined> {
  const version = await readFile(join(program, '../../package.json'), 'utf8')
    .then((text): unknown => JSON.parse(text).version)
    .catch(() => undefined);
  const release = outsideWindow(version);
  return release && `${program} is ${release}: ${ADVICE}`;
}

/** Runs in the new broker, before it uses anything else in the offer. @throws Error */
export async function requireOfferInWindow(
  offer: Pick<Offer, 'version'>,
  relay: Pick<Relay, 'audit'>,
  peer: Pick<Peer, 'gone'>,
): Promise<void> {
  const version =
    offer.version ?? (await Promise.race([loggedVersion(relay), peer.gone.then(() => undefined)]));
  const release = outsideWindow(version);
  if (release !== undefined) throw new Error(`the running broker is ${release}: ${ADVICE}`);
}

/** Asks the old broker for its runtime manifest. Its package.json would not do, because npm replaces that in place. */
async function loggedVersion({ audit }: Pick<Relay, 'audit'>): Promise<unknown> {
  const [manifest] = await audit.reader.query({ kind: 'software-generation', limit: 1 });
  return manifest?.entry.detail?.['version'];
}
