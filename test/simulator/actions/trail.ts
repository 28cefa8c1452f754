/** A workload fetches its own trail from every running broker, and verifies it. */

import { checkBundle } from '../../../broker/cli/commands/audit/bundle/check.ts';
import { fetchBundle } from '../../../broker/cli/commands/audit/bundle/fetch.ts';
import type { Host } from '../deployment/host.ts';
import { sleep } from '../deployment/virtual-time.ts';
import { DAY, MINUTE } from '../model/terms.ts';
import { checkTrail, checkTrailRefusal } from '../model/trails.ts';
import type { World } from '../world.ts';
import { type Actions, action } from './action.ts';

async function readTrail(world: World, host: Host, workload: string, until?: number): Promise<boolean> {
  const { model, deployment } = world;
  if (workload === 'agent') await host.broker!.keepEvidence();
  const since = (until ?? model.now()) - 30 * DAY;
  const from = new Date(since).toISOString();
  const to = until === undefined ? undefined : new Date(until).toISOString();
  const pages = [];
  let query: object = { since: from, until: to };
  do {
    const { response, refusal } = await deployment.network.call(host, workload, 'KeyUse.GetTrail', query);
    if (refusal !== undefined) {
      checkTrailRefusal(model, host.name, workload, refusal);
      return false;
    }
    pages.push(response);
    query = { pageToken: response.nextPageToken };
  } while (query.pageToken !== '');

  const { origin } = pages[0];
  const { chunks, namedKeys } = await fetchBundle([async () => pages.shift()], { from, to });
  const entries = [];
  const report = await checkBundle(chunks, { verifierKeys: namedKeys }, ({ entry }) => entries.push(entry));
  checkTrail(model, { workload, origin, since, until, report, entries });
  return true;
}

export const TRAILS: Actions = {
  'read-trail': action(2, async ({ world, pick }) => {
    const use = pick(world.model.uses);
    if (use === undefined) return false;
    // A period excludes the present millisecond.
    await sleep(1);
    const until = pick([undefined, use.at + MINUTE]);
    let isRead = false;
    for (const host of world.deployment.running) {
      if (await readTrail(world, host, use.workload, until)) isRead = true;
    }
    return isRead;
  }),
};
