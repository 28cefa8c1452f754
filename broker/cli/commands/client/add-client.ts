/** Implements `lastmile client add`. Each step is idempotent, and the role or group that grants access comes last. */

import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { spiffeIdOrUndefined } from '../../../../policy/rule/scope.ts';
import { setYamlValue } from '../../../../policy/source/edit.ts';
import { lastmileLine } from '../../../base/command-hint.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { profileNames } from '../../../client/profile/profile-file.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { addClientTo } from '../../../server/dev/client-files.ts';
import { withinInstance } from '../../../server/instance/paths.ts';
import { deploymentFromDirectory } from '../../broker-files/deployment.ts';
import { readOverlay } from '../../broker-files/overlay.ts';
import { requireDelivered, stepsText } from '../../broker-files/remaining-steps.ts';
import type { Answer } from '../../runner/answer.ts';
import type { Connect } from '../../runner/connections.ts';
import type { Input } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, json } from '../../shared/output.ts';
import { gainsField } from '../../shared/policy-gains.ts';
import { writeFiles } from '../../shared/write-files.ts';
import { withAdministrator } from '../ca/authority/ca-connection.ts';
import { isIdentityFrozen } from '../ca/authority/eligibility.ts';
import { identityFiles, openTrustedCa, readCertificate, spiffeIdIn } from '../ca/authority/identity-files.ts';
import { caFiles } from '../ca/authority/own-ca.ts';
import { awaitSecondAfter } from '../ca/authority/start-time.ts';
import { proposalText } from '../policy/proposal.ts';
import {
  bundleField,
  type ClientPast,
  fileStep,
  findProfile,
  givenBundle,
  operatorProfile,
  planClientFiles,
  profileIdentity,
  readClientPast,
  reportedFile,
  withoutPrivateKeys,
} from '../workload/client-files.ts';
import { clientAddresses, operatorSettings } from '../workload/connection-settings.ts';
import { existingAccess } from '../workload/existing-access.ts';
import { type ClientFlags, DRY_RUN_TEXT } from '../workload/flags.ts';
import { refuseFrozenKey, suppliedKey } from '../workload/frozen-key.ts';
import { type Instance, openInstance, type PolicyChange, planPolicy } from '../workload/instance.ts';
import { type GivenKey, readGivenKey } from './approver-key-file.ts';
import { type Addition, planEnrolment } from './enrolment.ts';
import { BACKUPS_ROLE, planRoleGrant } from './role-grant.ts';

const BOOTSTRAP_BUNDLE = 'svid/svid_bundle.pem';
const NO_PERMISSIONS = 'It has no permissions until a rule or role matches it.';

type ClientInput = Input<{ name: string }, ClientFlags>;

export async function addClient(connect: Connect<ControlClient>, input: ClientInput): Promise<Answer> {
  const { context, flags } = input;
  const { name } = input.args;
  const { role, group, spiffeId, csr, dryRun, target } = flags;
  if ((role ?? group ?? spiffeId) === undefined) {
    throw new CliError(
      EXIT.usage,
      'give --role or --group for a person, or --spiffe-id for an identity without a role',
    );
  }
  const isPlain = (role ?? group ?? csr ?? target ?? dryRun) === undefined;
  if (spiffeId !== undefined && isPlain && !isWorkstation(resolve(context.cwd, flags.instance))) {
    return await addLocalClient(context, name, spiffeId, flags);
  }
  checkName(name);
  target?.split(',').forEach(checkAddress);
  const given = await readGivenKey(context, flags);
  return connect(async (client) => {
    const instance = await openInstance(context, flags.instance, client);
    const answer = await addPlannedClient(instance, input, given);
    return { ...answer, verdict: () => requireDelivered(instance, instance.steps) };
  });
}

async function addPlannedClient(
  instance: Instance,
  { args: { name }, flags, context, say }: ClientInput,
  given: GivenKey | undefined,
): Promise<Answer> {
  const { role, group: groups, dryRun = false } = flags;
  const needsFiles = needsProfile(instance, flags);
  const { spiffeId, roles } = chooseIdentity(instance, name, flags, needsFiles);
  const grant = role === undefined ? undefined : await planRoleGrant(instance, role, spiffeId);
  const person = { name, spiffeId, isIdStated: flags.spiffeId !== undefined, given };
  const enrolment = groups && planEnrolment(instance, person, groups);
  const additions = [grant?.additions, enrolment?.additions].filter((some) => some !== undefined);
  const change = additions.length > 0 ? await planAdditions(instance, additions.flat()) : undefined;
  const addresses = clientAddresses(context, instance, operatorProfile(context, instance, flags), flags);
  const past = await readClientPast(instance, name, spiffeId);
  const files = needsFiles
    ? await planClientFiles(context, instance, { ...past, name, spiffeId }, flags, undefined, addresses)
    : undefined;
  const { profile, certificate } = files ?? {};
  const otherRoles = roles.filter((one) => one !== role);
  const gains = change?.gains;
  const plan = fields([
    ['identity', spiffeId],
    ['certificate', fileStep(certificate, past.removed)],
    ['profile', fileStep(profile, past.removed)],
    ['role', grant?.plan],
    ['other roles', otherRoles.join(', ') || undefined],
    ['approver', enrolment?.plan],
    ...gainsFields(gains),
  ]);
  await say(plan);
  warnIfFrozen(context, past, spiffeId);
  const manualStep = grant?.manualStep;
  const result = {
    name,
    spiffeId,
    certificate,
    profile,
    role,
    otherRoles,
    approver: enrolment?.id,
    groups,
    manualStep,
    gains,
    changed: [files?.isNew, grant?.isNew, additions.flat().length].some(Boolean),
    dryRun,
  };
  if (dryRun) return { json: result, text: () => DRY_RUN_TEXT };

  await files?.create();
  await grant?.applyConfig?.();
  const proposal = await change?.apply(reasonFor(spiffeId, flags), { atOnce: flags.atOnce });
  const written = files && findProfile(instance, name);
  const key = reportedFile(written?.key);
  const trustBundle = reportedFile(written?.trustBundle);
  const lines = files ? handOverLines(instance, name, key, [profile, certificate, key, trustBundle]) : [];
  if ((role ?? groups ?? roles[0]) === undefined) lines.push(NO_PERMISSIONS);
  if (manualStep) lines.push(`${name} is not an administrator yet: ${manualStep}.`);
  return {
    json: { ...result, key, trustBundle, proposal, nextSteps: [...instance.steps] },
    text: () =>
      `\n${lines.join('\n') || 'No certificate is needed.'}\n${proposal ? `\n${proposalText(proposal)}` : ''}${stepsText(instance.steps)}`,
  };
}

/** An approver needs none to vote with a passkey or to join a further group, nor if another issuer supplies their identity. */
function needsProfile({ config, context }: Instance, flags: ClientFlags): boolean {
  const { group, role, csr, sshKey, jwsKey, spiffeId } = flags;
  if (group === undefined || (role ?? csr) !== undefined) return true;
  if ((sshKey ?? jwsKey) === undefined) return false;
  if (spiffeId === undefined) return true;
  if (config.peopleCa !== undefined && spiffeId.startsWith(`${config.peopleCa.prefix}/`)) return false;
  return config.workloadApi === undefined || existsSync(caFiles(context, flags).keyFile);
}

/** Returns undefined if the active policy needs no change. */
async function planAdditions(
  instance: Instance,
  additions: readonly Addition[],
): Promise<PolicyChange | undefined> {
  if (additions.length === 0 && instance.policy === instance.activePolicy) return undefined;
  return await planPolicy(instance, (text) =>
    additions.reduce((edited, [path, value]) => setYamlValue(edited, path, value), text),
  );
}

function reasonFor(spiffeId: string, { role, group = [] }: ClientFlags): string {
  const places = group.map((id) => `the group ${id}`);
  if (role !== undefined) places.unshift(`the role ${role}`);
  return `add ${spiffeId} to ${places.join(' and ')}`;
}

function warnIfFrozen(context: CliContext, { freezes }: ClientPast, spiffeId: string): void {
  if (!isIdentityFrozen(freezes, spiffeId)) return;
  context.warn?.(
    `${spiffeId} is frozen. Unfreezing it also readmits its earlier certificates, so give a different person another name`,
  );
}

function handOverLines(
  { config: { directory } }: Instance,
  name: string,
  key: string | undefined,
  files: readonly (string | undefined)[],
): string[] {
  const toCopy = files
    .filter((file) => file !== undefined)
    .filter(existsSync)
    .map((file) => withinInstance(directory, file));
  const lines = [
    `For another machine, copy these from ${directory}, keeping their paths: ${toCopy.join(' ')}`,
  ];
  if (key !== undefined && !existsSync(key)) {
    lines.push(`The holder adds the private key as ${withinInstance(directory, key)}.`);
  }
  return [...lines, `To check it there: ${lastmileLine`whoami --as ${name} --instance DIRECTORY`}`];
}

/** Returns the client's SPIFFE ID, and the roles that it already has. */
function chooseIdentity(
  instance: Instance,
  name: string,
  flags: ClientFlags,
  needsFiles: boolean,
): { spiffeId: string; roles: string[] } {
  const { trustDomain } = instance.config;
  const inFiles = profileIdentity(instance, name);
  const kind = flags.role === BACKUPS_ROLE ? 'job' : 'human';
  const spiffeId = flags.spiffeId ?? (inFiles || `spiffe://${trustDomain}/${kind}/${name}`);
  const id = spiffeIdOrUndefined(spiffeId);
  if (id?.trustDomain !== trustDomain || id.segments.length === 0)
    throw new CliError(
      EXIT.usage,
      `the SPIFFE ID must have the form spiffe://${trustDomain}/PATH, not ${JSON.stringify(spiffeId)}`,
    );
  if (inFiles !== undefined && inFiles !== spiffeId)
    throw new CliError(
      EXIT.failed,
      `the name ${name} belongs to ${inFiles || 'another identity'}: choose another name`,
    );
  const { roles, isNamed } = existingAccess(instance, spiffeId);
  // The first administrator's profile is called `operator`, so a free name does not show that its ID is free.
  const isDefault = (flags.spiffeId ?? inFiles) === undefined;
  if (isDefault && isNamed && needsFiles) {
    throw new CliError(
      EXIT.failed,
      `${spiffeId} is already in use, and the new certificate would get its rights`,
      {
        advice: `choose another name; or, for the same person, add --spiffe-id ${spiffeId}`,
      },
    );
  }
  return { spiffeId, roles };
}

/** True if the directory is an overlay, or has client profiles but nothing of a broker. */
function isWorkstation(directory: string): boolean {
  if (readOverlay(directory) !== undefined) return true;
  if (existsSync(join(directory, 'lastmile.yaml'))) return false;
  return profileNames(directory).length > 0;
}

/** Writes only a certificate and a profile for this host. Needs no broker. */
async function addLocalClient(
  context: CliContext,
  name: string,
  spiffeId: string,
  flags: ClientFlags,
): Promise<Answer> {
  const directory = resolve(context.cwd, flags.instance);
  const client = { directory, name, spiffeId };
  const hasBootstrapCa = existsSync(join(directory, BOOTSTRAP_BUNDLE));
  async function create() {
    // Without the broker, the command cannot know of a removal, so it does not backdate.
    const dated = { ...client, earliest: await awaitSecondAfter(Date.now()) };
    return hasBootstrapCa ? addBootstrapClient(context, flags, dated) : addClientTo(dated);
  }
  const existing = existingFiles(client);
  const files = existing ?? (await create());
  const text = fields([
    ['name', name],
    ['SPIFFE ID', spiffeId],
    ['certificate', files.certificate],
    ['private key', files.key],
    ['profile', files.profile],
  ]);
  return {
    json: { name, spiffeId, ...files, changed: !existing },
    text: () =>
      `${text}\n${existing ? 'It exists already, and is unchanged.' : NO_PERMISSIONS} To list its keys: ${lastmileLine`keys mine --as ${name}`}\n`,
  };
}

/** Returns the files of an earlier run for the same identity, so that a repeated one needs no CA. */
function existingFiles({
  directory,
  name,
  spiffeId,
}: Record<'directory' | 'name' | 'spiffeId', string>):
  | Record<'certificate' | 'key' | 'profile', string>
  | undefined {
  if (!profileNames(directory).includes(name)) return undefined;
  const { certificate = '', key = '' } = findProfile({ config: { directory } }, name) ?? {};
  if (!existsSync(certificate) || !existsSync(key)) return undefined;
  if (spiffeIdIn(readCertificate(certificate)) !== spiffeId) return undefined;
  return { certificate, key, profile: join(directory, 'client', `${name}.json`) };
}

async function addBootstrapClient(
  context: CliContext,
  flags: ClientFlags,
  { directory, name, spiffeId, earliest }: Parameters<typeof addClientTo>[0],
): Promise<Record<'certificate' | 'key' | 'profile', string>> {
  checkName(name);
  const settings = operatorSettings(await deploymentFromDirectory(context, directory));
  if (spiffeId === settings.brokerId) throw new CliError(EXIT.usage, 'the SPIFFE ID belongs to the broker');
  const at = (file: string): string => join(directory, 'client', file);
  const paths = { certificate: at(`${name}.pem`), key: at(`${name}_key.pem`) };
  const oldKey = existsSync(paths.certificate) ? undefined : await suppliedKey(paths.key);
  const listFreezes = () => withAdministrator(context, flags, (client) => client.admin('ListFreezes', {}));
  if (oldKey) await refuseFrozenKey(context, listFreezes, oldKey);
  const profile = at(`${name}.json`);
  const trustBundle = localBundle(context, flags, directory, settings.trustBundle);
  const ca = await openTrustedCa(context, flags, join(directory, BOOTSTRAP_BUNDLE));
  await writeFiles([
    ...(await identityFiles(ca, paths, spiffeId, { earliest })),
    [profile, json({ ...settings, trustBundle, ...paths })],
  ]);
  return { ...paths, profile };
}

/** A client on this host shares the operator's bundle. An operator who uses a SPIFFE agent has none. */
function localBundle(context: CliContext, flags: ClientFlags, directory: string, operators?: string): string {
  if (operators !== undefined) return withoutPrivateKeys(operators);
  if (flags.trustBundle === undefined) return BOOTSTRAP_BUNDLE;
  return bundleField(directory, givenBundle(context, flags.trustBundle));
}

function checkAddress(address: string): void {
  const port = Number(/^(?:[\w.-]+|\[[\da-f:.]+\]):(\d+)$/i.exec(address)?.[1]);
  if (port >= 1 && port <= 65_535) return;
  throw new CliError(EXIT.usage, `--target needs HOST:PORT, not ${JSON.stringify(address)}`);
}

function checkName(name: string): void {
  if (!/^[a-z0-9][a-z0-9-]{0,63}$/.test(name))
    throw new CliError(
      EXIT.usage,
      'a client name is 1 to 64 of a-z, 0-9 and dash, and does not begin with a dash',
    );
}

/** Only a role or a group changes the policy. */
function gainsFields(gains: Parameters<typeof gainsField>[0] | undefined): ReturnType<typeof gainsField>[] {
  return gains === undefined ? [] : [gainsField(gains)];
}
