/** Finds the person whom `client remove` names. Only the policy and the operator link two names. */

import { matchesId } from '../../../../../policy/review/frozen.ts';
import { approverSubject, exactPattern, People, type Person } from '../../../../../policy/review/people.ts';
import type { Pattern } from '../../../../../policy/rule/pattern.ts';
import { commandName, lastmile } from '../../../../base/command-hint.ts';
import { profileNames } from '../../../../client/profile/profile-file.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { nearestNames } from '../../../../common/text/nearest-names.ts';
import { findProfile, profileIdentity } from '../../workload/client-files.ts';
import { type Instance, rulePrefix } from '../../workload/instance.ts';
import type { CurrentAccess } from './current-access.ts';
import { formerApprovers } from './former-approvers.ts';

export interface DepartingPerson {
  /** As the operator gave it. */
  readonly name: string;
  /** Includes approvers whom an earlier run removed. */
  readonly approverIds: readonly string[];
  readonly spiffeIds: readonly string[];
  /** The names under `alsoRequestsAs` that are not in `spiffeIds`. They may be production workloads. */
  readonly otherNames: readonly Pattern[];
  readonly accounts: Person['accounts'];
  readonly hasLogin: boolean;
  /** The given SPIFFE IDs that nothing names exactly, and which may therefore be mistyped. */
  readonly unconfirmedIds: readonly string[];
}

/** What one name on the command line can mean. */
interface Reading {
  readonly name: string;
  readonly approverId: string | undefined;
  readonly spiffeIds: readonly string[];
}

const CLIENT_NAME = /^[a-z0-9][a-z0-9-]{0,63}$/;
const APPROVER_PREFIX = approverSubject('');

/** @throws CliError if a name is unknown or ambiguous */
export async function findDepartingPerson(
  access: CurrentAccess,
  name: string,
  also: readonly string[],
): Promise<DepartingPerson> {
  const { instance, active, draft } = access;
  const given = [name, ...also];
  const named = namedIds(access);
  const readings = given.map((one) => readingOf(access, named, one));
  const givenIds = readings.flatMap(({ spiffeIds }) => spiffeIds);
  const givenApprovers = readings.flatMap(({ approverId }) => approverId ?? []);
  const approvers = [
    ...[...new Set([active, draft])].flatMap((policy) => new People(policy).approvers),
    ...(await formerApprovers(access, [...givenApprovers, ...givenIds])),
  ];
  for (const reading of readings) requireOneMeaning(reading, approvers, given);

  const withoutApprovers = new People({ ...active, approvers: [] });
  const linked = givenIds.flatMap((id) => approversBehind(id, approvers, withoutApprovers));
  const entries = approvers.filter(
    (person) => givenApprovers.includes(person.name) || linked.includes(person),
  );
  const approverIds = [...new Set([...givenApprovers, ...entries.map((person) => person.name)])];
  for (const id of givenIds) refuseOthersName(id, approvers, approverIds);

  const accounts = [...entries, ...givenIds.flatMap((id) => withoutApprovers.find(id) ?? [])];
  const spiffeIds = [...new Set(accounts.flatMap(({ ownIds }) => ownIds))];
  if (approverIds.length === 0) requireKnown(access, named, name, spiffeIds);
  const patterns = entries.flatMap(({ alsoRequestsAs }) => alsoRequestsAs.map(({ pattern }) => pattern));
  const otherNames = new Map(patterns.map((pattern) => [pattern.text, pattern]));
  return {
    name,
    approverIds,
    spiffeIds,
    otherNames: [...otherNames.values()].filter(({ text }) => !spiffeIds.includes(text)),
    accounts: entries.flatMap((person) => person.accounts),
    hasLogin: accounts.some(({ loginIds }) => loginIds.length > 0),
    unconfirmedIds: given.filter((id) => isServed(instance, id) && !named.has(id)),
  };
}

/** True for a SPIFFE ID in a trust domain that the broker accepts. */
export function isServed({ config }: Instance, id: string): boolean {
  const domain = exactPattern(id)?.segments[0];
  return domain === config.trustDomain || config.trustDomains.some(({ name }) => name === domain);
}

/** Returns the names of the instance's client profiles that hold one of these IDs. Skips those that cannot be read. */
export function profilesOf(instance: Instance, spiffeIds: readonly string[]): string[] {
  return profileNames(instance.config.directory).filter((name) => {
    try {
      return !findProfile(instance, name)?.login && spiffeIds.includes(profileIdentity(instance, name) ?? '');
    } catch {
      return false;
    }
  });
}

function patternsIn({ active, draft }: CurrentAccess): Pattern[] {
  return [...new Set([active, draft])].flatMap(({ roles, rules }) => [
    ...roles.flatMap(({ members }) => members),
    ...rules.flatMap(({ workloads, dynamic }) => [...workloads, ...(dynamic?.identity?.subjects ?? [])]),
  ]);
}

/** Returns the SPIFFE IDs that the policy, lastmile.yaml or a freeze spells out. */
function namedIds(access: CurrentAccess): Set<string> {
  const { instance, active, draft, freezes } = access;
  const approvers = [...active.approvers, ...draft.approvers];
  const texts = [
    ...patternsIn(access).map(({ text }) => text),
    ...approvers.flatMap(({ spiffeId = '', alsoRequestsAs }) => [spiffeId, ...alsoRequestsAs]),
    ...instance.config.administrators,
    ...freezes.filter(({ kind }) => kind === 'workload').map(({ subject }) => subject),
  ];
  return new Set(texts.filter((text) => text !== '' && !text.includes('*')));
}

function readingOf(access: CurrentAccess, named: ReadonlySet<string>, name: string): Reading {
  const { instance, active, draft, frozen } = access;
  if (name.startsWith('spiffe:')) {
    if (isServed(instance, name)) return { name, approverId: undefined, spiffeIds: [name] };
    throw new CliError(
      EXIT.usage,
      `${JSON.stringify(name)} is not one SPIFFE ID in a trust domain of this broker, such as spiffe://${instance.config.trustDomain}/human/NAME`,
    );
  }
  const approvers = [...active.approvers, ...draft.approvers];
  const listed = approvers.map((approver) => approver.id);
  const id = name.startsWith(APPROVER_PREFIX) ? name.slice(APPROVER_PREFIX.length) : name;
  const approverId = listed.includes(id) || frozen.has('approver', id) ? id : undefined;
  const otherNames = approvers.filter((one) => one.id === id).flatMap(({ alsoRequestsAs }) => alsoRequestsAs);
  // A name under `alsoRequestsAs` may be a production workload, even if it is spelled like the approver's ID.
  const spiffeIds = clientIds(instance, named, name).filter(
    (one) => one === defaultId(instance, 'human', name) || !otherNames.includes(one),
  );
  if (approverId !== undefined || spiffeIds.length > 0) return { name, approverId, spiffeIds };
  throw unknownName(name, [...listed, ...profileNames(instance.config.directory)]);
}

/** Returns the ID in the name's profile. Without a profile, returns each ID in use that `client add` gives to the name. */
function clientIds(instance: Instance, named: ReadonlySet<string>, name: string): string[] {
  if (!CLIENT_NAME.test(name)) return [];
  if (findProfile(instance, name)?.login !== undefined) {
    throw new CliError(EXIT.failed, `${name} is the profile of a single sign-on role, which people share`, {
      advice: "give the person's login ID: see docs/guides/single-sign-on.md#remove-a-person",
    });
  }
  const inProfile = profileIdentity(instance, name);
  const isWorkload = instance.rules.some(
    ({ id, workloads }) => id.startsWith(rulePrefix(name)) && workloads.includes(inProfile ?? ''),
  );
  if (isWorkload) {
    throw new CliError(EXIT.failed, `${name} is a workload, so nothing was changed`, {
      advice: `run ${lastmile`workload remove ${name}`}; or, for a person, give their SPIFFE ID or ${approverSubject('ID')}`,
    });
  }
  if (inProfile) return [inProfile];
  const defaults = [defaultId(instance, 'human', name), defaultId(instance, 'job', name)];
  return defaults.filter((id) => named.has(id));
}

function defaultId({ config }: Instance, kind: 'human' | 'job', name: string): string {
  return `spiffe://${config.trustDomain}/${kind}/${name}`;
}

/** A login that several approvers have only under `alsoRequestsAs` identifies none of them. */
function approversBehind(id: string, approvers: readonly Person[], logins: People): Person[] {
  const tied = logins.find(id)?.ownIds ?? [id];
  const owners = approvers.filter(({ ownIds }) => ownIds.some((own) => tied.includes(own)));
  if (owners.length > 0) return owners;
  const listing = approvers.filter((person) => isOwnId(person, id));
  return new Set(listing.map(({ name }) => name)).size === 1 ? listing : [];
}

/** A login is one person's, even if the policy has it only under `alsoRequestsAs`. */
function isOwnId({ ownIds, loginIds, logins }: Person, id: string): boolean {
  return ownIds.includes(id) || loginIds.includes(id) || logins.some((login) => login.id === id);
}

function lists({ alsoRequestsAs }: Person, id: string): boolean {
  return alsoRequestsAs.some(({ pattern }) => pattern.text === id);
}

function requireOneMeaning(reading: Reading, approvers: readonly Person[], given: readonly string[]): void {
  const { name, approverId, spiffeIds } = reading;
  const entries = approvers.filter((person) => person.name === approverId);
  const unlinked = spiffeIds.filter((id) => !entries.some((one) => isOwnId(one, id) || lists(one, id)));
  const meanings = [...(approverId === undefined ? [] : [approverSubject(approverId)]), ...unlinked];
  const [first, ...others] = meanings.filter((meaning) => !given.includes(meaning));
  if (first === undefined || others.length === 0) return;
  throw new CliError(
    EXIT.failed,
    `${name} can mean ${meanings.join(' or ')}, which the policy does not link, so nothing was changed`,
    {
      advice: [
        `if they are one person, run ${lastmile`client remove ${first} --also ${others} --reason '…'`}`,
        `otherwise, give only one of these names in place of ${name}`,
      ],
    },
  );
}

/** Such a name may be a production workload, so it alone does not show that the approver is meant. */
function refuseOthersName(id: string, approvers: readonly Person[], meant: readonly string[]): void {
  const listing = [...new Set(approvers.filter((person) => lists(person, id)).map(({ name }) => name))];
  const [first] = listing;
  if (first === undefined || listing.some((name) => meant.includes(name))) return;
  throw new CliError(
    EXIT.failed,
    `${id} is under \`alsoRequestsAs\` of ${listing.join(', ')}, and may be a workload, so nothing was changed`,
    {
      advice: [
        `to remove the approver and this ID, run ${lastmile`client remove ${approverSubject(first)} --also ${id} --reason '…'`}`,
        `to block only this ID, run ${lastmile`freeze workload ${id} --reason '…'`}`,
      ],
    },
  );
}

function requireKnown(
  access: CurrentAccess,
  named: ReadonlySet<string>,
  name: string,
  spiffeIds: readonly string[],
): void {
  if (spiffeIds.some((id) => named.has(id))) return;
  if (patternsIn(access).some((pattern) => spiffeIds.some((id) => matchesId(pattern, id)))) return;
  if (profilesOf(access.instance, spiffeIds).length > 0) return;
  throw unknownName(name, named);
}

function unknownName(name: string, known: Iterable<string>): CliError {
  const [nearest] = nearestNames(name, known);
  const hint = nearest === undefined ? '' : `did you mean ${nearest}? `;
  return new CliError(
    EXIT.failed,
    `no client profile, approver, administrator, role or rule has ${JSON.stringify(name)}, so nothing was changed`,
    {
      advice: `${hint}${commandName('audit access-review')} lists everyone, and ${commandName('freeze workload')} blocks any SPIFFE ID`,
    },
  );
}
