/** Plans the `approvers` entry and the memberships that `client add --group` writes. */

import { readApproverKey } from '../../../../policy/load/approver-key.ts';
import type { ApproverKey } from '../../../../policy/quorum.ts';
import { NONE } from '../../../../policy/schema/quorum-schema.ts';
import { formatYaml, type YamlPath } from '../../../../policy/source/edit.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { passkeyFingerprint } from '../../../common/text/passkey-fingerprint.ts';
import { type Instance, policyStep } from '../workload/instance.ts';
import type { GivenKey } from './approver-key-file.ts';

/** A value to add to the policy. */
export type Addition = readonly [path: YamlPath, value: unknown];

interface Approver {
  readonly id: string;
  readonly spiffeId?: string;
  readonly keys: readonly ApproverKey[];
}

interface Enrolment {
  readonly id: string;
  readonly plan: readonly string[];
  readonly additions: readonly Addition[];
}

interface Person {
  readonly name: string;
  readonly spiffeId: string;
  /** False if the SPIFFE ID only follows from the name. */
  readonly isIdStated: boolean;
  readonly given: GivenKey | undefined;
}

const EDIT_ADVICE = `edit the entry, and run ${lastmile`policy apply FILE --reason '…'`}`;

export function planEnrolment(instance: Instance, person: Person, groupIds: readonly string[]): Enrolment {
  const approvers = (instance.platform.approvers ?? []) as Approver[];
  const groups = new Map(Object.entries((instance.platform.groups ?? {}) as Record<string, string[]>));
  const old = existingApprover(approvers, person);
  const approver = withKey(old, person);
  const { id, keys } = approver;
  const additions: Addition[] = [];
  if (old === undefined) additions.push([['approvers', approvers.length], approver]);
  else if (approver !== old) {
    additions.push([['approvers', approvers.indexOf(old), 'keys', old.keys.length], keys.at(-1)]);
  }
  const memberships: string[] = [];
  for (const group of groupIds) {
    const members = groups.get(group) ?? [];
    if (!members.includes(id)) additions.push([['groups', group, members.length], id]);
    memberships.push(
      `${groups.has(group) ? 'group' : 'new group'} ${group}: ${[...new Set([...members, id])].join(', ')}`,
    );
  }
  const step = additions.length > 0 ? policyStep(instance) : 'keep';
  const entry = formatYaml([approver]).trimEnd().split('\n');
  const hasFurtherKey = old !== undefined && approver !== old;
  const kept = hasFurtherKey ? [`${id}'s other keys stay valid; to remove a lost one, ${EDIT_ADVICE}`] : [];
  return { id, additions, plan: [step, ...entry, ...fingerprintLines(person), ...kept, ...memberships] };
}

/** Uses the words of the page /enrol, so that the two people can compare them. */
function fingerprintLines({ given }: Person): string[] {
  if (given?.key.method !== 'webauthn') return [];
  return [`SHA-256 of publicKey: ${passkeyFingerprint(given.key.publicKey)}`];
}

/** The SPIFFE ID identifies the person, because it is what keeps them from approving their own requests. */
function existingApprover(
  approvers: readonly Approver[],
  { name, spiffeId, given }: Person,
): Approver | undefined {
  if (given?.statedId !== undefined && given.statedId !== spiffeId) {
    throw new CliError(
      EXIT.failed,
      `the entry is for ${JSON.stringify(given.statedId)}, not for ${spiffeId}`,
      {
        advice: "if that is this person's SPIFFE ID, give it with --spiffe-id",
      },
    );
  }
  const same = approvers.find((one) => one.spiffeId === spiffeId);
  if (same !== undefined) return same;
  const namesake = approvers.find(({ id }) => id === name);
  if (namesake === undefined) return undefined;
  const { spiffeId: own = NONE } = namesake;
  const forSamePerson = own === NONE ? EDIT_ADVICE : `add --spiffe-id ${own}`;
  throw new CliError(
    EXIT.failed,
    `the approver ${name} exists, and their \`spiffeId\` is ${own}, not ${spiffeId}`,
    {
      advice: `choose another name; or, for the same person, ${forSamePerson}`,
    },
  );
}

/**
 * Refuses a second SSH or JWS key: whoever means to replace a lost key would leave it valid. Each device has its own
 * passkey, so a second one is added if somebody has said that it is the same person's.
 */
function withKey(old: Approver | undefined, { name, spiffeId, isIdStated, given }: Person): Approver {
  if (given === undefined) {
    if (old !== undefined) return old;
    throw new CliError(
      EXIT.usage,
      `${name} needs a key to vote with: give --ssh-key, --jws-key or --passkey`,
    );
  }
  const { key } = given;
  if (old === undefined) return { id: name, spiffeId, keys: [key] };
  const ofKind = old.keys.filter(({ method }) => method === key.method);
  if (ofKind.length === 0) return { ...old, keys: [...old.keys, key] };
  const { identity } = readApproverKey(key);
  if (ofKind.some((one) => readApproverKey(one).identity === identity)) return old;
  const problem = `the approver ${old.id} has another ${key.method} key, so nothing was changed`;
  if (key.method !== 'webauthn') {
    throw new CliError(EXIT.failed, problem, {
      advice: `to replace that key or add a second, ${EDIT_ADVICE}`,
    });
  }
  const isSamePerson = given.isFurther === true || isIdStated || given.statedId !== undefined;
  if (isSamePerson) return { ...old, keys: [...old.keys, key] };
  throw new CliError(EXIT.failed, problem, {
    advice: `choose another name; or, for the same person's further device, add --spiffe-id ${spiffeId}`,
  });
}
