/** Plans the policy for single sign-on: a certificate profile, the roles, and a login rule for each group and role. */

import { hash } from 'node:crypto';
import { readActivePolicy, readPolicyChange } from '../../../../../policy/load/change.ts';
import type { LoadedPolicy } from '../../../../../policy/load/load.ts';
import { matchesPattern, parseSpiffeIdPattern, patternsOverlap } from '../../../../../policy/rule/pattern.ts';
import { AUDITOR_METHODS } from '../../../../../policy/schema/standard-roles.ts';
import { POLICY_CHOOSING_METHOD, roleMethodMatches } from '../../../../../policy/schema/vocabulary.ts';
import { setYamlValue } from '../../../../../policy/source/edit.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { requireValidEdit } from '../../../input/policy-file.ts';
import { member } from '../../../shared/suggested-rule.ts';
import { type Instance, planPolicy } from '../../workload/instance.ts';
import { type GroupRole, PEOPLE_KEY, PERSON_PROFILE, type SsoFlags } from './flags.ts';
import { publicKeysIn } from './people-ca.ts';
import type { Trust } from './trust.ts';

const admin = (names: string): string[] => names.split(/\s+/).map((name) => `Admin.${name}`);
/** Daily work and containment. Omits destroying keys, lifting freezes, and changing the policy or the software. */
const OPERATOR = admin(`ListTokenChanges GetUpgrade GetPolicy CheckPolicy ProposePolicy
  CreateKey CreateCsr RotateKey PauseRotation ResumeRotation RollBackRotation ConfirmRotation PlanRotations
  StartRotationPlan PauseRotationPlan ResumeRotationPlan CancelRotationPlan DrainToken UndrainToken
  SuspendKeyVersion RevokeCertificates Freeze AbortPolicyStage`);
const BUILT_IN_ROLES = new Map([
  ['auditor', AUDITOR_METHODS],
  ['operator', [...AUDITOR_METHODS, ...OPERATOR]],
  // An approver's rights come from the policy's `approvers`.
  ['approver', []],
]);

type List = 'certificateProfiles' | 'roles' | 'rules';
type Item = {
  readonly id: string;
  readonly members?: string[];
  readonly issuer?: string;
  readonly allow?: { methods: readonly string[] };
};

type Grants = Awaited<ReturnType<typeof planPolicy>> & {
  /** The new items, and the new members of existing roles. */
  readonly added: Partial<Record<List, Item[]>>;
  /** The rules of earlier runs that the options do not repeat. */
  readonly otherRules: readonly string[];
};

export async function planGrants(
  instance: Instance,
  trust: Trust,
  flags: SsoFlags,
  caPem: string,
): Promise<Grants> {
  const itemsOf = (list: List) => (instance.platform[list] ?? []) as Item[];
  const added: Grants['added'] = {};
  const edits: ((text: string) => string)[] = [];
  const lengths = new Map<List, number>();
  const append = <T extends Item>(list: List, item: T): void => {
    const index = lengths.get(list) ?? itemsOf(list).length;
    lengths.set(list, index + 1);
    edits.push((text) => setYamlValue(text, [list, index], item));
    added[list] = [...(added[list] ?? []), item];
  };

  const profile = itemsOf('certificateProfiles').find(({ id }) => id === PERSON_PROFILE);
  if (profile === undefined) append('certificateProfiles', personProfile(trust, caPem));
  else if (!sharesKey(profile.issuer ?? '', caPem))
    throw new CliError(
      EXIT.failed,
      `the certificate profile ${PERSON_PROFILE} belongs to another CA: rename it`,
    );

  const roles = itemsOf('roles');
  for (const name of new Set(flags.role.map(({ role }) => role))) {
    const people = `${trust.prefix}/${name}/*`;
    if (roles.some(({ members }) => members?.includes(people))) continue;
    const role = roles.find(({ id }) => id === name);
    // `client add` spells the standard roles in the plural.
    const methods = BUILT_IN_ROLES.get(name.replace(/s$/, ''));
    if (role?.allow?.methods.some((one) => roleMethodMatches(one, POLICY_CHOOSING_METHOD)))
      throw new CliError(
        EXIT.failed,
        `the role ${name} has ${POLICY_CHOOSING_METHOD}, which a login cannot hold`,
        {
          advice: 'use the built-in role operator, or define a role without that method',
        },
      );
    if (role) {
      edits.push((text) =>
        setYamlValue(text, ['roles', roles.indexOf(role), 'members', role.members?.length ?? 0], people),
      );
      added.roles = [...(added.roles ?? []), { ...role, members: [people] }];
    } else if (methods === undefined) {
      const names = new Set([...BUILT_IN_ROLES.keys(), ...roles.map(({ id }) => id)]);
      throw new CliError(EXIT.usage, `there is no role ${name}: choose from ${[...names].join(', ')}`);
    } else if (methods.length > 0)
      append('roles', { id: `sso.${name}`, members: [people], allow: { methods } });
  }

  const rules = flags.role.map((mapping) => loginRule(trust, flags.groupsClaim, mapping));
  for (const rule of rules) {
    const old = instance.rules.find(({ id }) => id === rule.id);
    if (old === undefined) append('rules', rule);
    else if (old.when !== rule.when || old.effect === 'deny')
      throw new CliError(
        EXIT.failed,
        `the rule ${rule.id} exists with other terms: delete it, or omit its --role`,
      );
  }
  edits.push(...profileEdits(instance, rules));

  const change = await planPolicy(instance, (text) => edits.reduce((edited, edit) => edit(edited), text));
  checkPeopleLimits(instance, change.content, trust);
  checkOtherRules(change.loaded, trust);
  const otherRules = instance.rules
    .map(({ id }) => id)
    .filter((id) => id.startsWith('sso.') && !rules.some((rule) => rule.id === id));
  return { ...change, added, otherRules };
}

/** Names the profile in the rules that a release without that requirement wrote. */
function profileEdits({ rules }: Instance, logins: readonly { readonly id: string }[]) {
  return rules.flatMap((rule, i) => {
    if ('certificate' in rule || !logins.some(({ id }) => id === rule.id)) return [];
    return (text: string) => setYamlValue(text, ['rules', i, 'certificate'], { profiles: [PERSON_PROFILE] });
  });
}

function personProfile({ prefix }: Trust, issuer: string) {
  return {
    id: PERSON_PROFILE,
    issuer,
    possession: 'none',
    names: { uri: [`${prefix}/**`] },
    validity: { max: '8h' },
    keyUsage: ['digitalSignature'],
    extKeyUsage: ['clientAuth', 'serverAuth'],
  };
}

function sharesKey(issuer: string, caPem: string): boolean {
  if (!issuer.includes('-----BEGIN')) return false;
  const trusted = publicKeysIn(caPem, 'the people CA');
  return publicKeysIn(issuer, 'the policy').some((key) => trusted.some((one) => one.equals(key)));
}

/** The group's name appears only as a CEL string literal, never in an ID. */
function loginRule({ issuerName, loginIds, prefix }: Trust, claim: string, { group, role }: GroupRole) {
  return {
    id: `sso.${role.slice(0, 40)}.${hash('sha256', `${group}=${role}`).slice(0, 12)}`,
    workloads: [loginIds],
    keys: [PEOPLE_KEY],
    operations: ['sign-certificate'],
    certificate: { profiles: [PERSON_PROFILE] },
    when: [
      `claims${member(issuerName)}${member(claim)}.hasItem(${JSON.stringify(group)})`,
      `request.x509.profile == "${PERSON_PROFILE}"`,
      `request.x509.uri == ["${prefix}/${role}/" + workload.path[1]]`,
    ].join(' && '),
  };
}

/** Refuses a rule whose wildcards would gain a meaning. A rule that names only login IDs is deliberate. */
function checkOtherRules({ rules }: LoadedPolicy, { loginIds }: Trust): void {
  const logins = parseSpiffeIdPattern(loginIds);
  const advice = 'narrow that rule, then repeat this command';
  for (const { id, effect, workloads, keys, operations } of rules) {
    if (effect !== 'allow') continue;
    const others = workloads.filter(({ text }) => !text.startsWith(loginIds.slice(0, -1)));
    if (others.length === 0) continue;
    if (others.some((pattern) => patternsOverlap(pattern, logins)))
      throw new CliError(
        EXIT.failed,
        `the rule ${id} would also grant access to people who log in (${loginIds})`,
        { advice },
      );
    if (
      operations.includes('sign-certificate') &&
      keys.some((key) => matchesPattern(key, PEOPLE_KEY.split('/')))
    )
      throw new CliError(
        EXIT.failed,
        `the rule ${id} would let its workloads issue logins with ${PEOPLE_KEY}`,
        { advice },
      );
  }
}

/** Applies the limits on roles and approvers under the prefix, before the broker has `people_ca`. */
function checkPeopleLimits({ config, activePolicy }: Instance, content: Buffer, { prefix }: Trust): void {
  const active = readActivePolicy(activePolicy, {
    file: config.policy,
    peoplePrefix: config.peopleCa?.prefix,
  });
  requireValidEdit(readPolicyChange(content, active, { file: config.policy, peoplePrefix: prefix }).loaded);
}
