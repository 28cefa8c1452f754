/** Connects the dates of the PINs to the tokens, the audit log, the cluster and `status`. */

import type { Sequencer } from '../../audit/sequencer.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import type { ScheduleClock } from '../../common/schedule-clock.ts';
import { PinDates } from '../../keys/tokens/pin-age/pin-dates.ts';
import { PinHistory } from '../../keys/tokens/pin-age/pin-history.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { PinRows } from '../../state/tables/pin-rows.ts';
import { KnownTokenRows } from '../../state/tables/token-rows.ts';
import { pinAgeAlarms } from '../status/pin-age.ts';
import type { Feature } from './feature.ts';
import type { BrokerComponents } from './parts.ts';

const REFRESH_MS = 10_000;

interface Needs extends Pick<BrokerComponents, 'configuration' | 'catalog' | 'tokens' | 'cluster' | 'log'> {
  readonly store: StateStore;
  readonly audit: Sequencer;
  readonly clock: ScheduleClock;
}

type Parts = Pick<BrokerComponents, 'pinDates'> & { readonly pinDatesTimer: NodeJS.Timeout };

export const PIN_AGE: Feature<Needs, Parts> = {
  open: openPinDates,
  restored: ({ pinDates }) => pinDates.refresh(),
  alarms: oldPinAlarms,
  metrics: () => ({}),
  close({ pinDates, pinDatesTimer }) {
    clearInterval(pinDatesTimer);
    return pinDates.close();
  },
};

async function openPinDates(needs: Needs): Promise<Parts> {
  const { configuration, catalog, tokens, store, audit, cluster, clock, log } = needs;
  const known = new KnownTokenRows(store);
  const pinDates = await PinDates.open({
    directory: configuration.current.state,
    tokens: () => tokens.all,
    history: new PinHistory({ queries: () => audit.reader.queries(), known, catalog }),
    rows: new PinRows(store),
    known,
    cluster,
    clock,
    maxAgeMs: () => configuration.current.pinMaxAgeMs,
    log,
  });
  void pinDates.refresh();
  return { pinDates, pinDatesTimer: setInterval(() => void pinDates.refresh(), REFRESH_MS).unref() };
}

function oldPinAlarms({ pinDates, tokens, configuration, cluster, enforcement }: BrokerComponents): Alarm[] {
  const circumstances = {
    clock: enforcement.clock,
    maxAgeMs: configuration.current.pinMaxAgeMs,
    isClustered: cluster !== undefined,
  };
  return tokens.all.flatMap((token) => pinAgeAlarms(token.settings, pinDates.ageOf(token), circumstances));
}
