/** Lists what `client remove` leaves to the operator, because it may serve others or lies outside the broker. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { matchesId } from '../../../../../policy/review/frozen.ts';
import { Logins } from '../../../../../policy/review/logins.ts';
import { accountName, approverSubject } from '../../../../../policy/review/people.ts';
import type { Pattern } from '../../../../../policy/rule/pattern.ts';
import { lastmile } from '../../../../base/command-hint.ts';
import { findProfile, reportedFile } from '../../workload/client-files.ts';
import { profilesOf } from './departing-person.ts';
import type { Membership } from './memberships.ts';
import { type Removal, shortList } from './obstacles.ts';
import type { OtherMembers } from './other-members.ts';

export interface Leftover {
  readonly kind:
    | 'only-owner'
    | 'rules'
    | 'wildcards'
    | 'other-names'
    | 'accounts'
    | 'approvers'
    | 'login'
    | 'settings'
    | 'tenant-files'
    | 'members'
    | 'pin-share'
    | 'host'
    | 'files';
  /** All that it is about. `text` may name only the first few. */
  readonly names: readonly string[];
  readonly text: string;
}

export function leftoversOf(
  removal: Removal,
  memberships: readonly Membership[],
  members: OtherMembers,
): Leftover[] {
  const tenants = [...new Set(memberships.flatMap(({ tenant }) => tenant ?? []))];
  return [
    ...inPolicy(removal),
    ...otherNames(removal),
    ...item('tenant-files', tenants, "these tenants' owners must make the same edit in their own copies"),
    ...item('members', members.unchecked, 'not checked: `administrators` in the lastmile.yaml of'),
    ...outsideBroker(removal),
  ];
}

function item(kind: Leftover['kind'], names: readonly string[], heading: string): Leftover[] {
  return names.length === 0 ? [] : [{ kind, names, text: `${heading}: ${shortList(names)}` }];
}

function note(kind: Leftover['kind'], applies: boolean, text: string): Leftover[] {
  return applies ? [{ kind, names: [], text }] : [];
}

function inPolicy({ draft, person: { spiffeIds, approverIds }, instance }: Removal): Leftover[] {
  const matches = (pattern: Pattern): boolean => spiffeIds.some((id) => matchesId(pattern, id));
  const rules = draft.rules
    .filter(({ effect }) => effect === 'allow')
    .filter(({ workloads, dynamic }) => [...workloads, ...(dynamic?.identity?.subjects ?? [])].some(matches));
  const ruleIds = rules.map(({ id }) => id);
  const wildcards = draft.roles.flatMap(({ id, members }) =>
    members.filter((pattern) => !pattern.exact && matches(pattern)).map(({ text }) => `${id} (${text})`),
  );
  const owned = draft.tenants.filter(({ owners }) => owners.every((id) => spiffeIds.includes(id)));
  const ownedIds = owned.map(({ id }) => id);
  const isTheirs = (name: string): boolean => spiffeIds.includes(name) || approverIds.includes(name);
  const settings = [
    ...[...draft.ruleOwners].filter(([, owner]) => isTheirs(owner)).map(([id]) => `\`owner\` of ${id}`),
    ...draft.keys
      .filter(({ rotation }) => rotation?.confirmedBy?.some(matches))
      .map(({ id }) => `\`confirmedBy\` of ${id}`),
    ...(instance.config.renewal.workloads.some(isTheirs) ? ['`renewal.workloads` in lastmile.yaml'] : []),
  ];
  return [
    ...item('only-owner', ownedIds, 'these tenants have no other owner, so their `owners` stay'),
    ...item('rules', ruleIds, 'keep the freeze while these rules match them'),
    ...item('wildcards', wildcards, 'keep the freeze while these roles match them by a wildcard'),
    ...item('settings', settings, 'these settings still name them'),
  ];
}

function otherNames({ draft, person }: Removal): Leftover[] {
  const { approverIds, spiffeIds, accounts, hasLogin } = person;
  const patterns = person.otherNames.map(({ text }) => text);
  const own = draft.approvers.filter(({ id }) => approverIds.includes(id));
  const others = draft.approvers.filter(({ id }) => !approverIds.includes(id));
  const keys = own.flatMap((approver) => approver.keys.map(({ publicKey }) => publicKey));
  const withSameKey = others.filter((one) => one.keys.some(({ publicKey }) => keys.includes(publicKey)));
  const unlinked = approverIds.length > 0 ? [] : others.filter(({ spiffeId }) => spiffeId === undefined);
  const subjects = (approvers: typeof others): string[] => approvers.map(({ id }) => approverSubject(id));
  return [
    ...item(
      'other-names',
      patterns,
      'not frozen, because names under `alsoRequestsAs` may be workloads; add those that are theirs alone with --also',
    ),
    ...item('accounts', accounts.map(accountName), 'disable these accounts at their issuers'),
    ...item('approvers', subjects(withSameKey), 'these approvers have the same key; add them with --also'),
    ...item(
      'approvers',
      subjects(unlinked),
      'these approvers have no `spiffeId`; if one is the same person, add it with --also',
    ),
    ...note(
      'other-names',
      spiffeIds.length === 0,
      'no SPIFFE ID is known: if they have a certificate, add its ID with --also',
    ),
    ...note(
      'login',
      !hasLogin && new Logins(draft).isOffered,
      'no login is known: if they use single sign-on, add their login ID with --also (docs/guides/single-sign-on.md#remove-a-person)',
    ),
    ...note('login', hasLogin, 'disable their account at the single sign-on provider'),
  ];
}

function outsideBroker({ instance, person, administration }: Removal): Leftover[] {
  const { config, configBytes } = instance;
  const profiles = profilesOf(instance, person.spiffeIds);
  const files = profiles.flatMap((name) => {
    const { certificate, key } = findProfile(instance, name) ?? {};
    const paths = [
      join(config.directory, 'client', `${name}.json`),
      reportedFile(certificate),
      reportedFile(key),
    ];
    return paths.filter((path) => path !== undefined).filter((path) => existsSync(path));
  });
  // Without a copy of lastmile.yaml, the tokens' settings are unknown.
  const mayHaveShares = configBytes === undefined || config.tokens.some(({ pin }) => 'sealed' in pin);
  return [
    ...note(
      'pin-share',
      mayHaveShares,
      'if they hold a share of a sealed PIN, it works until the PIN changes (docs/guides/pin-custody.md#replace-a-lost-or-departing-custodian)',
    ),
    ...note(
      'host',
      administration.listed.length > 0,
      "if they had the CA's key or root on a broker's host, replace the CA and the PIN (docs/guides/rotate-credentials.md)",
    ),
    ...item('files', files, 'delete these files once the removal is finished'),
    ...note(
      'files',
      profiles.includes('operator'),
      `commands use their profile, operator, by default: select yours, as in ${lastmile`status --as NAME`}`,
    ),
  ];
}
