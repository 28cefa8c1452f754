/** Plugs in the egress process, with its notifications and audit sinks. */

import { egressAlarms } from '../../api/egress/parent/egress-alarms.ts';
import type { SinkLog } from '../../api/egress/parent/sinks/sink-log.ts';
import { loadSinkCode } from '../../api/egress/parent/sinks/sinks.ts';
import { loadEgressCode, needsEgress } from '../reload/egress-reloader.ts';
import type { Feature } from './feature.ts';
import { openPagesAndEgress } from './pages-and-egress.ts';
import type { BrokerComponents } from './parts.ts';
import { openSinks } from './sinks.ts';

interface Needs extends Pick<BrokerComponents, 'config' | 'users' | 'log'> {
  readonly audit: { readonly reader: SinkLog };
}

export const EGRESS: Feature<
  Needs,
  Pick<BrokerComponents, 'pagesAndEgress' | 'sinks'>,
  'sinks' | 'courier' | 'filesNotInForce' | 'problems'
> = {
  async load(config) {
    if (needsEgress(config)) await loadEgressCode();
    if (config.audit.sinks.length > 0) await loadSinkCode();
  },
  open({ config, users, audit, log }) {
    const pagesAndEgress = openPagesAndEgress(config, users.roles, log);
    return { pagesAndEgress, sinks: openSinks(config, audit.reader, pagesAndEgress.egressReloader, log) };
  },
  alarms: ({ sinks, pagesAndEgress: { egress, egressReloader } }) => [
    ...sinks.alarms(),
    ...egressReloader.alarms(),
    ...egressAlarms(egress?.status()),
  ],
  metrics: ({ sinks, pagesAndEgress }) => ({
    sinks: () => sinks.status(),
    courier: () => {
      const { queued = 0, untaken = 0, lost = 0 } = pagesAndEgress.egress?.status() ?? {};
      return { queued: queued + untaken, lost };
    },
    filesNotInForce: async () => ({ courier: pagesAndEgress.egressReloader.alarms().length > 0 }),
    // Lost deliveries have their own counter.
    problems: () => ({
      courier: egressAlarms(pagesAndEgress.egress?.status()).filter(({ id }) => id !== 'notifications-lost')
        .length,
    }),
  }),
  async close({ sinks, pagesAndEgress }) {
    sinks.close();
    await pagesAndEgress.close();
  },
};
