/** Reads the instance that the `workload` and `client` commands change, and plans changes of its policy and settings. */

import { rm } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { diffPolicyTexts, type PolicyDiff } from '../../../../policy/diff/diff.ts';
import { gainsOf, NO_GAINS, type PolicyGains, UNKNOWN_GAINS } from '../../../../policy/diff/gains.ts';
import { weakenedQuorums } from '../../../../policy/diff/weakened-quorums.ts';
import { type ActivePolicy, readActivePolicy, readPolicyChange } from '../../../../policy/load/change.ts';
import type { LoadedPolicy } from '../../../../policy/load/load.ts';
import type { PolicyDocument, PolicyText } from '../../../../policy/load/policy-text.ts';
import type { SourceIssue } from '../../../../policy/source/source-issue.ts';
import {
  joinPolicy,
  splitPolicy,
  type TenantFile,
  withTenantFile,
} from '../../../../policy/tenants/parts.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { decodeForEditing } from '../../../base/decode.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import type { LastmileError } from '../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { shareExistingFiles, shareWithBroker } from '../../../common/fs/broker-files.ts';
import { replaceFile } from '../../../common/fs/replace-file.ts';
import type { LastmileConfig } from '../../../server/config/config.ts';
import { readPolicyFile } from '../../../server/policy/history.ts';
import type { BrokerInput } from '../../broker-files/broker-inputs.ts';
import {
  type Deployment,
  deploymentFromReport,
  isStoredPolicy,
  mustPropose,
  platformDocument,
} from '../../broker-files/deployment.ts';
import { addToConfigMap, applyCommand, restartCommand } from '../../broker-files/overlay.ts';
import { asAuthor, replaceUnchanged } from '../../broker-files/policy-edit.ts';
import { blockedBy } from '../../broker-files/remaining-steps.ts';
import { requireValidEdit } from '../../input/policy-file.ts';
import type { CliContext } from '../../shared/context.ts';
import type { Proposal } from '../policy/proposal.ts';
import { deliver, type Rollout } from './delivery.ts';
import { settledKeys } from './raw-signing.ts';

/** The terms of a rule that identify the caller. */
export interface CallerTerms {
  readonly workloads: readonly string[];
  readonly evidence?: object | undefined;
  readonly proof?: string | undefined;
  readonly when?: string | undefined;
}

type Rule = CallerTerms & {
  readonly id: string;
  readonly effect?: string;
  readonly keys?: readonly string[];
  readonly operations: readonly string[];
  readonly networks?: readonly string[];
  readonly alternatives?: readonly string[];
  readonly limits?: readonly unknown[];
};

export interface Instance extends Deployment {
  readonly context: CliContext;
  readonly client: ControlClient;
  readonly activePolicy: Buffer;
  /** Differs from `config.administrators` while lastmile.yaml has edits that are not active. */
  readonly activeAdministrators: readonly string[];
  /** The policy to edit: the active one, or an overlay's draft of it that is not deployed yet. */
  readonly policy: Buffer;
  /** Collects what the user must do before the broker sees the changes. The command must print these. */
  readonly steps: Set<string>;
  /** Collects the approval requests that stop a change which is otherwise immediate. `requireDelivered` reports them. */
  readonly awaited: Set<string>;
  /** The platform's part of `policy`, as written. */
  readonly platform: PolicyDocument;
  readonly rules: readonly Rule[];
  /** True under `governance` and in a cluster, where editing the file does not change the policy. */
  readonly mustPropose: boolean;
}

type Review = (draft: LoadedPolicy, issues: readonly SourceIssue[]) => void;

interface Draft {
  readonly content: Buffer;
  readonly text: PolicyText;
}

export interface PolicyChange {
  readonly content: Buffer;
  readonly loaded: LoadedPolicy;
  /** Undefined if nothing changes, or if this release cannot load the active policy. */
  readonly diff: PolicyDiff | undefined;
  /** The command must print these. */
  readonly gains: PolicyGains;
  /** Returns the proposal if the change still needs votes, or its rollout in a cluster. */
  apply(reason: string, rollout?: Rollout): Promise<Proposal | undefined>;
}

/** Names contain no dot, so no workload's prefix starts with another's. */
export const rulePrefix = (name: string): string => `workload.${name}.`;

export async function openInstance(
  context: CliContext,
  directory: string,
  client: ControlClient,
): Promise<Instance> {
  const { content: activePolicy, files } = await client.admin('GetPolicy', {});
  const deployment = await deploymentFromReport(context, directory, files);
  const activePlatform = platformDocument(activePolicy);
  const isProposed = mustPropose(deployment, activePlatform);
  const file = deployment.config.policy;
  // Several commands may edit an overlay before it is deployed, and each must keep the others' edits.
  const mayHaveDraft = deployment.overlay !== undefined && !isProposed;
  const draft = mayHaveDraft ? await undeployedPolicy(client, file, activePolicy) : undefined;
  const policy = draft ?? activePolicy;
  if (draft) {
    context.warn?.(`${file} has changes that the broker has not loaded yet: they stay, and count as gains`);
  }
  const platform = draft ? platformDocument(draft) : activePlatform;
  const rules = (platform.rules ?? []) as Rule[];
  return {
    ...deployment,
    context,
    client,
    activePolicy,
    activeAdministrators: files?.administrators ?? deployment.config.administrators,
    policy,
    steps: new Set(),
    awaited: new Set(),
    platform,
    rules,
    mustPropose: isProposed,
  };
}

/**
 * Returns the policy file's content if it has edits that the broker has never had. A file that only lags behind is no
 * draft: editing it would undo the later changes.
 */
async function undeployedPolicy(
  client: ControlClient,
  file: string,
  active: Buffer,
): Promise<Buffer | undefined> {
  const content = await readPolicyFile(file);
  if (content.equals(active)) return undefined;
  return (await isStoredPolicy(client, content)) ? undefined : content;
}

/**
 * Edits the platform's part of the active policy, validates the result and finds its gains.
 * Changes nothing until `apply`.
 * @param tenantFiles replace the files of the same tenants
 * @param review may refuse the edited policy in the command's own words, before the loader's
 */
export async function planPolicy(
  instance: Instance,
  edit: (text: string) => string,
  tenantFiles: readonly TenantFile[] = [],
  review?: Review,
): Promise<PolicyChange> {
  const { client, config, activePolicy: policy } = instance;
  const { policy: file, administrators, trustDomain } = config;
  const before = readActivePolicy(policy, { file, administrators, trustDomain, now: Date.now() });
  const { content, text } = draftPolicy(
    config,
    before,
    withTenantFiles(instance.policy, tenantFiles),
    edit,
    review,
  );
  await refuseEditedFile(instance);
  const edited = {
    content,
    weakened: () => weakenedQuorums(before, text, Date.now()).map(({ rule }) => rule),
  };
  const apply: PolicyChange['apply'] = async (reason, rollout) => {
    await refuseEditedFile(instance);
    return await deliver(instance, edited, reason, rollout);
  };
  if (content.equals(policy)) {
    return { content: policy, loaded: text.loaded, diff: undefined, gains: NO_GAINS, apply };
  }
  const compared = diffPolicyTexts(before, text, undefined, Date.now());
  const diff = compared.ok ? compared.diff : undefined;
  const gains = diff ? gainsOf(diff, await settledKeys(client, diff)) : UNKNOWN_GAINS;
  return { content, loaded: text.loaded, diff, gains, apply };
}

function withTenantFiles(policy: Buffer, files: readonly TenantFile[]): Buffer {
  return files.reduce((whole, file) => Buffer.from(withTenantFile(whole, file)), policy);
}

/** The draft's `content` is `policy` itself if the edit changes nothing. @throws CliError if the result is invalid */
function draftPolicy(
  config: LastmileConfig,
  active: ActivePolicy,
  policy: Buffer,
  edit: (text: string) => string,
  review: Review | undefined,
): Draft {
  const { policy: file, administrators, trustDomain } = config;
  const { platform, files } = splitPolicy(policy);
  const edited = Buffer.from(edit(decodeForEditing(platform, file)));
  const content = edited.equals(platform) ? policy : Buffer.from(joinPolicy({ platform: edited, files }));
  const options = { file, administrators, trustDomain, now: Date.now() };
  const text = readPolicyChange(content, active, options);
  const { issues } = text.loaded;
  // A refused policy has no rules, unless it is read like an active one.
  review?.((issues.length > 0 ? readActivePolicy(content, options) : text).loaded, issues);
  requireValidEdit(text.loaded);
  return { content, text };
}

/** A single broker rewrites its policy file at an activation. @throws CliError if that would lose an edit */
async function refuseEditedFile({ client, config, activePolicy, ...instance }: Instance): Promise<void> {
  if (instance.mustPropose || instance.overlay || instance.remote) return;
  const file = config.policy;
  if ((await undeployedPolicy(client, file, activePolicy)) === undefined) return;
  throw new CliError(EXIT.failed, `${file} has edits that are not active, so nothing was changed`, {
    advice: `apply them with ${lastmile`policy apply ${file} --reason '…'`}, or discard them with ${lastmile`policy show --out ${file}`}`,
  });
}

/** Says how to activate a manual change to who can authenticate. Only `governance` rules out a reload. */
export function activationStep({ isCluster, platform }: Pick<Instance, 'isCluster' | 'platform'>): string {
  if (platform.governance === undefined) {
    return `run ${lastmile`config reload`}${isCluster ? ' on each broker' : ''}`;
  }
  return `restart ${isCluster ? 'each broker in turn' : 'the broker'} (\`systemctl restart lastmile\`)`;
}

/** True if the user, not the command, must edit lastmile.yaml. */
export function isConfigManual(instance: Instance): boolean {
  if (instance.overlay) return false;
  return instance.mustPropose || instance.remote !== undefined;
}

/** Introduces a change to the policy in a plan. */
export function policyStep(instance: Instance): string {
  return instance.mustPropose ? 'propose' : 'apply';
}

/** Introduces changes to lastmile.yaml in a plan. */
export function configHeading(instance: Instance): string {
  const { remote, config } = instance;
  if (remote) return `you must set in ${remote.config} on the broker's host`;
  return `${isConfigManual(instance) ? 'you must set' : 'set'} in ${config.file}`;
}

export interface ConfigChange {
  /** The content of lastmile.yaml without the changes, and with them. */
  readonly active: Buffer;
  readonly content: Buffer;
  readonly changes: readonly string[];
  /** The files that the changed settings name. */
  readonly inputs: readonly BrokerInput[];
}

/** Changes lastmile.yaml as far as this machine can, and adds the rest to `steps`. */
export async function changeConfig(instance: Instance, change: ConfigChange): Promise<void> {
  const { overlay, remote, config, steps } = instance;
  const copies = change.inputs.filter(({ text }) => text !== undefined);
  for (const { file, text = '' } of copies) await replaceFile(file, text, { mode: 0o644 });
  for (const { file } of change.inputs) shareWithBroker(file);
  await shareExistingFiles();
  if (overlay) return changeOverlay(instance, change, copies);
  for (const { file } of remote ? copies : []) {
    steps.add(`copy ${file} to ${join(dirname(remote?.config ?? ''), basename(file))} on the broker's host`);
  }
  if (change.changes.length === 0) return;
  if (!isConfigManual(instance)) return applyConfig(instance, change.active, change.content);
  const file = remote ? `${remote.config} on the broker's host` : config.file;
  steps.add(`set these in ${file}, and ${activationStep(instance)}: ${change.changes.join('; ')}`);
  if (remote) steps.add(`copy the changed lastmile.yaml to ${config.file} on this machine`);
}

/** Writes lastmile.yaml last, so that an interrupted run leaves an overlay that works. */
async function changeOverlay(
  instance: Instance,
  { active, content }: ConfigChange,
  copies: readonly BrokerInput[],
): Promise<void> {
  const { client, config, overlay, platform, steps } = instance;
  if (overlay === undefined) return;
  await addToConfigMap(
    overlay.directory,
    copies.map(({ file }) => basename(file)),
  );
  if (!content.equals(active)) await writeConfig(instance, active, content);
  const { changes } = await client.admin('DiffConfiguration', { file: config.file, content });
  if (changes.length + copies.length > 0) steps.add(applyCommand(overlay));
  if (changes.length > 0 && platform.governance !== undefined) {
    steps.add(restartCommand(overlay));
  }
}

/** The broker rejects a proposal that names an issuer that it does not have. @throws CliError */
export async function requireProposable(instance: Instance, content: Buffer, problem: string): Promise<void> {
  if (!isConfigFirst(instance)) return;
  if ((await instance.client.admin('CheckPolicy', { content })).issues.length === 0) return;
  throw configNotActive(instance, problem);
}

/** True if the pending steps must precede the policy. Only a single broker's overlay can deploy both together. */
export function isConfigFirst({ mustPropose, remote, steps }: Instance): boolean {
  return (mustPropose || remote !== undefined) && steps.size > 0;
}

export function configNotActive({ overlay, steps }: Instance, problem: string): CliError {
  return blockedBy(problem, [...steps, ...(overlay ? ['wait up to two minutes for the kubelet'] : [])]);
}

/** Holds the active configuration until the reload, so that a repeated run can recognise its own edit. */
export const previousConfigFile = (file: string): string => `${file}.before-workload-add`;

async function applyConfig(instance: Instance, active: Buffer, content: Buffer): Promise<void> {
  const { client, config, configBytes: before = active } = instance;
  const { file } = config;
  await replaceFile(previousConfigFile(file), active);
  await asAuthor(instance, { before, after: content, isConfig: true }, async () => {
    await replaceUnchanged(file, before, content);
    await client.admin('ReloadConfiguration', {}).catch(restoring(file, content, active));
  });
  await rm(previousConfigFile(file), { force: true });
}

/** Edits lastmile.yaml in the caller's name, for a later deployment or restart. */
export function writeConfig(instance: Instance, before: Buffer, after: Buffer): Promise<void> {
  const write = () => replaceUnchanged(instance.config.file, before, after);
  return asAuthor(instance, { before, after, isConfig: true }, write);
}

/** Undoes a rejected edit, which a later reload would activate or fail on. Keeps an edit that may be active. */
function restoring(file: string, content: Buffer, active: Buffer): (error: LastmileError) => Promise<never> {
  return async (error) => {
    if (error.performed === 'no') await replaceUnchanged(file, content, active);
    throw error;
  };
}
