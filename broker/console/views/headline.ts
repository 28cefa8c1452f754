/** Opens the Overview with the worst news, and whether it is contained. */

import { logsOf } from '../../audit/query/multi-log.ts';
import { countAll } from '../../audit/query/queries.ts';
import { notice, paragraph } from '../../evidence/document/builders.ts';
import type { Block, Inline, Tone } from '../../evidence/document/document.ts';
import { formatCount } from '../../evidence/document/format.ts';
import { countLink, keyLink, searchLink, sectionLink, workloadLink } from '../../evidence/document/links.ts';
import { type Departures, departuresAmong, type Freeze } from '../../evidence/impact/departures.ts';
import { BrokerNames } from '../../evidence/query/known-names.ts';
import { TokenNames } from '../../evidence/query/token-names.ts';
import { emergencyUsesOf } from '../../evidence/reports/emergency-uses.ts';
import { isSerious } from '../../incident/anomaly/severity.ts';
import { CUT_OFF } from '../../state/cut-offs.ts';
import { activeFreezes } from './freezes.ts';
import { frozenLink, someOfLinks } from './impact-links.ts';
import { type Finding, misuseBlocks } from './misuse.ts';
import type { ViewRequest } from './view.ts';

const COMPROMISE = 'Admin.CompromiseKeyVersion';
const UNFREEZE = 'Admin.Unfreeze';
const FREEZES = `/access${sectionLink('Freezes')}`;
const STILL_TRUSTED = ' The broker has withdrawn those versions, but other systems may still trust them.';

/** @param findings includes the acknowledged ones */
export async function headline(request: ViewRequest, findings: readonly Finding[]): Promise<Block[]> {
  const { log, period } = request;
  const done = { ...period, decision: 'allow', performed: 'yes' };
  const freezes = await activeFreezes(request);
  const [misuse, frozen, { groups }, emergencies] = await Promise.all([
    misuseBlocks(request, findings, freezes ?? []),
    freezeBlocks(request, findings, freezes),
    countAll(log, { ...done, operation: [COMPROMISE, UNFREEZE] }, ['operation', 'key']),
    emergencyUsesOf(logsOf(log), period),
  ]);
  const compromised = groups.flatMap(({ values: [operation, key] }) =>
    operation === COMPROMISE ? [key] : [],
  );
  const lifted = groups.reduce((sum, { values, count }) => sum + (values[0] === UNFREEZE ? count : 0), 0);
  const used = new Map(emergencies.map((one) => [`${one.key} ${one.workload}`, one]));
  return [
    ...line(
      'bad',
      'Marked as compromised in this period',
      compromised.map((key) => keyLink(key)),
      searchLink({ ...done, operation: COMPROMISE }),
      STILL_TRUSTED,
    ),
    ...misuse,
    ...line(
      'warning',
      'Emergency access was used in this period',
      [...used.values()].map(({ key, workload }) => [keyLink(key), ' by ', workloadLink(workload)]),
      searchLink({ ...period, rule: [...new Set(emergencies.map(({ rule }) => rule))] }),
    ),
    ...frozen,
    ...(lifted > 0
      ? [
          notice('warning', [
            'Freezes lifted in this period: ',
            countLink(lifted, { ...done, operation: UNFREEZE }),
          ]),
        ]
      : []),
  ];
}

async function freezeBlocks(
  request: ViewRequest,
  findings: readonly Finding[],
  all: readonly Freeze[] | undefined,
): Promise<Block[]> {
  const { client, log, period } = request;
  if (all === undefined) return [notice('warning', 'Your role cannot read the active freezes.')];
  const suspects = new Set(findings.filter(isSerious).map(({ workload }) => workload));
  const unsuspected = all.filter(({ subject }) => !suspects.has(subject));
  const departures = await departuresAmong(log, unsuspected, () =>
    new BrokerNames(client, log).active('workload'),
  );
  const newestFirst = all
    .filter((one) => one.kind !== CUT_OFF && !departures.freezes.has(one))
    .toSorted(({ since: one = '' }, { since: other = '' }) => other.localeCompare(one));
  const lasting = newestFirst.filter(({ kind }) => kind !== 'credential');
  // A stolen credential stays frozen, so that is news only once.
  const recent = newestFirst.filter(
    ({ kind, since = '' }) => kind === 'credential' && since >= period.since && since < period.until,
  );
  // A cluster freezes a token by its serial.
  const tokens = lasting.some(({ kind }) => kind === 'token') ? await TokenNames.read(request) : undefined;
  const labelOf = ({ kind, subject }: Freeze) => (kind === 'token' ? tokens?.nameOf(subject) : subject);
  return [
    ...line(
      'bad',
      'Frozen now',
      lasting.map((one) => [`${one.kind} `, frozenLink(one, labelOf(one))]),
      FREEZES,
    ),
    ...line(
      'warning',
      'Credentials frozen in this period',
      recent.map((one) => frozenLink(one)),
      FREEZES,
    ),
    ...departureBlocks(departures),
  ];
}

function departureBlocks({ people, workloads }: Departures): Block[] {
  const counted = ({ length }: readonly string[], one: string, many: string): string[] =>
    length === 0 ? [] : [`${formatCount(length)} ${length === 1 ? one : many}`];
  const text = [...counted(people, 'person', 'people'), ...counted(workloads, 'workload', 'workloads')];
  if (text.length === 0) return [];
  return [paragraph(['Removed, and still blocked: ', { text: text.join(' and '), href: FREEZES }, '.'])];
}

/** @param all lists the names that do not fit */
function line(tone: Tone, title: string, names: readonly Inline[], all: string, state = ''): Block[] {
  return names.length === 0 ? [] : [notice(tone, [`${title}: `, someOfLinks(names, all), `.${state}`])];
}
