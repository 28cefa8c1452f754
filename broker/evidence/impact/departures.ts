/** Tells the freezes that `client remove` and `workload remove` leave for good from those that answer an incident. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import { CONFIG_EDIT_ENTRY } from '../../audit/entry/policy-author.ts';
import { allEntries, type LogQueries } from '../../audit/query/queries.ts';
import { frozenNameIn } from '../../incident/impact/freezes.ts';
import { parseCutOff } from '../../state/cut-offs.ts';
import { shifted } from './theft-window.ts';

export interface Freeze {
  readonly kind: string;
  readonly subject: string;
  /** These are missing for a role that cannot list freezes. */
  readonly reason?: string;
  readonly by?: string;
  readonly since?: string;
}

export interface Departures {
  readonly people: readonly string[];
  readonly workloads: readonly string[];
  readonly freezes: ReadonlySet<Freeze>;
}

type Dated = Freeze & { readonly since: string };

/** `client remove` freezes a person's names, and edits the policy or lastmile.yaml within this time. */
const REMOVAL_MS = 60_000;
/** The log cuts a long reason, so only its start is compared. */
const COMPARED_LENGTH = 40;
/** A filter has a limited number of parts. */
const WINDOWS_PER_QUERY = 200;
/** The reason that `workload remove` suggests, if it cannot block the workload itself. */
const REMOVED = 'removed';
const PROPOSAL = 'Admin.ProposePolicy';

/**
 * No freeze is marked as a departure, so this looks for the change that followed it. In doubt, a freeze is no departure.
 * @param presentIds returns the SPIFFE IDs of the active policy and the administrators, or none if it cannot read them
 */
export async function departuresAmong(
  log: LogQueries,
  all: readonly Freeze[],
  presentIds: () => Promise<readonly string[]>,
): Promise<Departures> {
  const workloads = new Map(all.flatMap(removedWorkload));
  const named = all.filter(isOfName);
  const people = new Map<Freeze, string>();
  const inferred = new Map<Freeze, string>();
  const entries = await entriesAround(log, named);
  for (const entry of entries) {
    const recent = named.filter(({ by, since }) => by === entry.subject && isSoonAfter(since, entry.time));
    for (const [freeze, name] of removedByProposal(entry, recent)) {
      const found = hasName(freeze, name) ? people : inferred;
      found.set(freeze, name);
    }
    for (const freeze of removedAdministrators(entry, recent, entries)) {
      inferred.getOrInsert(freeze, freeze.subject);
    }
  }
  // An incident's freezes share their reason, and an unrelated change may follow them.
  const present = new Set(inferred.size > 0 ? await presentIds() : []);
  for (const [freeze, name] of inferred) {
    if (present.size > 0 && !present.has(freeze.subject)) people.getOrInsert(freeze, name);
  }
  return {
    people: [...new Set(people.values())],
    workloads: [...new Set(workloads.values())],
    freezes: new Set([...people.keys(), ...workloads.keys()]),
  };
}

function removedWorkload(freeze: Freeze): [Freeze, string][] {
  const cutOff = parseCutOff(freeze);
  if (cutOff?.isRemoval) return [[freeze, cutOff.workload]];
  return freeze.kind === 'workload' && freeze.reason === REMOVED ? [[freeze, freeze.subject]] : [];
}

function isOfName(freeze: Freeze): freeze is Dated {
  return Boolean(freeze.since) && (freeze.kind === 'workload' || freeze.kind === 'approver');
}

function isSoonAfter(first: string, second: string): boolean {
  return first < second && second < shifted(first, REMOVAL_MS);
}

async function entriesAround(log: LogQueries, freezes: readonly Dated[]): Promise<Entry[]> {
  const wanted = {
    anyOf: [{ operation: PROPOSAL, performed: 'yes' }, CONFIG_EDIT_ENTRY, { kind: 'freeze' }],
  };
  const entries: Entry[] = [];
  for (let i = 0; i < freezes.length; i += WINDOWS_PER_QUERY) {
    const anyOf = freezes
      .slice(i, i + WINDOWS_PER_QUERY)
      .map(({ since }) => ({ since, until: shifted(since, REMOVAL_MS) }));
    for await (const { entry } of allEntries(log, { allOf: [wanted], anyOf })) entries.push(entry);
  }
  return entries;
}

/** The proposal's reason is `remove NAME: REASON`. A freeze before that of NAME has only the same reason. */
function removedByProposal({ operation, detail }: Entry, recent: readonly Dated[]): [Freeze, string][] {
  const [, name, why = ''] = /^remove (\S+): (.*)$/s.exec(String(detail?.['why'])) ?? [];
  if (operation !== PROPOSAL || name === undefined) return [];
  const start = why.slice(0, COMPARED_LENGTH);
  const same = recent.filter(({ reason = '' }) => reason.slice(0, COMPARED_LENGTH) === start);
  const own = same.filter((freeze) => hasName(freeze, name));
  const [first] = own.map(({ since }) => since).sort();
  if (first === undefined) return [];
  return same.filter(({ since }) => since >= first).map((freeze) => [freeze, name]);
}

function hasName({ subject }: Freeze, name: string): boolean {
  return subject === name || subject.endsWith(`/${name}`);
}

/** Someone who was only an administrator leaves with an edit of lastmile.yaml, which has no reason. */
function removedAdministrators(edit: Entry, recent: readonly Dated[], entries: readonly Entry[]): Freeze[] {
  if (edit.operation !== CONFIG_EDIT_ENTRY.operation) return [];
  const administrators = entries
    .filter(({ detail }) => detail?.['isAdministrator'] === true)
    .map(frozenNameIn);
  return recent.filter(({ kind, subject }) => administrators.includes(`${kind} ${subject}`));
}
