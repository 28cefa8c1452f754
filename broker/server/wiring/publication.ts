/** Plugs in the publication of keys and CRLs. */

import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { optionalCode } from '../../common/optional-code.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { RestoreRows } from '../../state/tables/restore-rows.ts';
import type { Feature } from './feature.ts';
import type { BrokerComponents } from './parts.ts';
import type { PublicationServiceOptions } from './publication-service.ts';

interface Needs extends Omit<PublicationServiceOptions, 'numberFloor'> {
  readonly store: StateStore;
}

const loadPublicationCode = optionalCode('publication', () => import('./publication-service.ts'));

/** A change of `listen.publication` needs a restart, so no reload turns this feature on or off. */
export const PUBLICATION: Feature<
  Needs,
  Pick<BrokerComponents, 'publication'>,
  'publicationAnswers' | 'problems'
> = {
  async load({ listen }) {
    if (listen.publication !== undefined) await loadPublicationCode();
  },
  open(needs) {
    if (needs.config.listen.publication === undefined) return { publication: undefined };
    const { PublicationService } = loadPublicationCode.loaded();
    const numberFloor = new RestoreRows(needs.store).last()?.numberFloor ?? 0;
    return { publication: new PublicationService({ ...needs, numberFloor }) };
  },
  alarms: (broker) => broker.publication?.alarms() ?? unservedAlarms(broker),
  metrics: (broker) => ({
    publicationAnswers: () => broker.publication?.answers ?? [],
    problems: () => ({ publication: PUBLICATION.alarms(broker).length }),
  }),
  close: ({ publication }) => publication?.close(),
};

function unservedAlarms({ config, policy }: BrokerComponents): Alarm[] {
  const unserved = (what: string, about: readonly string[]): Alarm =>
    alarm('publication-not-configured', {
      about,
      summary: `${config.policy}: ${what}, but lastmile.yaml has no \`listen.publication\`: verifiers cannot fetch them`,
      remedy: [
        {
          page: 'docs/guides/publish-keys.md#enable-the-listener',
          note: 'set `listen.publication`, and restart the broker',
        },
      ],
    });
  const sets = policy.current.publications.map(({ as }) => as);
  const profiles = policy.current.certificateProfiles.filter(({ crl }) => crl !== undefined);
  return [
    ...sets.slice(0, 1).map((first) => unserved(`keys are to be published as ${first}`, sets)),
    ...profiles.map(({ id }) => unserved(`the profile ${id} has CRLs`, [id])),
  ];
}
