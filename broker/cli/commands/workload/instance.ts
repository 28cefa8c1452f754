/** Reads the instance that the `workload` and `client` commands change, and plans, applies or proposes their policy. */

import { rm } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { diffPolicyTexts, type PolicyDiff } from '../../../../policy/diff/diff.ts';
import { gainsOf, NO_GAINS, type PolicyGains, UNKNOWN_GAINS } from '../../../../policy/diff/gains.ts';
import type { LoadedPolicy } from '../../../../policy/load/load.ts';
import { type PolicyDocument, type PolicyText, readPolicyText } from '../../../../policy/load/policy-text.ts';
import { setYamlValue } from '../../../../policy/source/edit.ts';
import { isIdOf } from '../../../../policy/tenant.ts';
import { joinPolicy, splitPolicy } from '../../../../policy/tenants/parts.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import type { LastmileError } from '../../../client/transport/errors.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { replaceFile } from '../../../common/fs/replace-file.ts';
import type { ProposePolicyResponse__Output } from '../../../proto/gen/lastmile/v1/ProposePolicyResponse.ts';
import { type LastmileConfig, MAX_CONFIG_BYTES, parseConfig } from '../../../server/config/config.ts';
import { policyHash, readPolicyFile } from '../../../server/policy/history.ts';
import { readFileBytes } from '../../input/files.ts';
import { requireValid } from '../../input/policy-file.ts';
import type { CliContext } from '../../shared/context.ts';
import { proposeInCluster } from './proposal.ts';
import { planRawSigning, type RawSigningPlan } from './raw-signing.ts';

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
};

export interface Instance {
  readonly client: ControlClient;
  readonly config: LastmileConfig;
  readonly configBytes: Buffer;
  /** The active policy, which may differ from the file. */
  readonly policy: Buffer;
  /** The platform's part of the active policy, as written. */
  readonly platform: PolicyDocument;
  readonly rules: readonly Rule[];
  /** True under `governance` and in a cluster, where editing the file does not change the policy. */
  readonly mustPropose: boolean;
}

interface Draft {
  readonly content: Buffer;
  readonly text: PolicyText;
}

export interface PolicyChange extends RawSigningPlan {
  readonly content: Buffer;
  readonly loaded: LoadedPolicy;
  /** Undefined if nothing changes, or if this release cannot load the active policy. */
  readonly diff: PolicyDiff | undefined;
  /** The command must print these. */
  readonly gains: PolicyGains;
  apply(reason: string): Promise<ProposePolicyResponse__Output | undefined>;
}

/** Names contain no dot, so no workload's prefix starts with another's. */
export const rulePrefix = (name: string): string => `workload.${name}.`;

export async function openInstance(
  context: CliContext,
  directory: string,
  client: ControlClient,
): Promise<Instance> {
  const file = join(resolve(context.cwd, directory), 'lastmile.yaml');
  const configBytes = await readFileBytes(context, file, MAX_CONFIG_BYTES);
  const config = parseConfig(configBytes, { file });
  const { content: policy } = await client.admin('GetPolicy', {});
  const platform = platformDocument(policy);
  const mustPropose = (platform.governance ?? config.cluster) !== undefined;
  return {
    client,
    config,
    configBytes,
    policy,
    platform,
    rules: (platform.rules ?? []) as Rule[],
    mustPropose,
  };
}

/** Empties the tenants' files instead of dropping them, because a policy that lacks one is invalid. */
function platformDocument(policy: Buffer): PolicyDocument {
  const { platform, files } = splitPolicy(policy);
  const empty = files.map(({ tenant }) => ({ tenant, bytes: new Uint8Array() }));
  return readPolicyText(joinPolicy({ platform, files: empty }), { isInForce: true }).document;
}

/**
 * Edits the platform's part of the active policy, validates the result and finds its gains. Adds a deny rule if the edit
 * would turn raw signing on. Changes nothing until `apply`.
 */
export async function planPolicy(instance: Instance, edit: (text: string) => string): Promise<PolicyChange> {
  const { client, config, policy } = instance;
  const edited = draftPolicy(config, policy, edit);
  if (edited.content === policy) {
    const apply = await planActivation(instance, policy);
    const unchanged = { diff: undefined, gains: NO_GAINS, denyRules: [], rawSigningKeys: [] };
    return { ...unchanged, content: policy, loaded: edited.text.loaded, apply };
  }
  const { administrators, trustDomain } = config;
  const before = readPolicyText(policy, { administrators, trustDomain, isInForce: true });
  const served = [trustDomain, ...config.trustDomains.map(({ name }) => name)];
  const rawSigning = await planRawSigning(client, before.loaded, edited.text.loaded, served);
  const { content, text } = withRules(config, edited, rawSigning.denyRules);
  const compared = diffPolicyTexts(before, text);
  const diff = compared.ok ? compared.diff : undefined;
  const gains = diff ? gainsOf(diff, rawSigning.rawSigningKeys) : UNKNOWN_GAINS;
  const apply = await planActivation(instance, content);
  return { ...rawSigning, content, loaded: text.loaded, diff, gains, apply };
}

/** The draft's `content` is `policy` itself if the edit changes nothing. @throws CliError if the result is invalid */
function draftPolicy(config: LastmileConfig, policy: Buffer, edit: (text: string) => string): Draft {
  const { policy: file, administrators, trustDomain } = config;
  const { platform, files } = splitPolicy(policy);
  const edited = Buffer.from(edit(Buffer.from(platform).toString()));
  const content = edited.equals(platform) ? policy : Buffer.from(joinPolicy({ platform: edited, files }));
  const text = readPolicyText(content, { file, administrators, trustDomain });
  requireValid(text.loaded);
  return { content, text };
}

function withRules(config: LastmileConfig, draft: Draft, added: readonly object[]): Draft {
  if (added.length === 0) return draft;
  const { rules, tenants } = draft.text.loaded;
  const end = rules.filter(({ id }) => !tenants.some((tenant) => isIdOf(tenant, id))).length;
  return draftPolicy(config, draft.content, (text) =>
    added.reduce<string>((edited, rule, i) => setYamlValue(edited, ['rules', end + i], rule), text),
  );
}

async function planActivation(
  { client, config, policy, platform, mustPropose }: Instance,
  content: Buffer,
): Promise<PolicyChange['apply']> {
  if (mustPropose) {
    return async (reason) => {
      if (content === policy) return undefined;
      if (config.cluster === undefined) return client.admin('ProposePolicy', { content, reason });
      return proposeInCluster(client, { content, reason }, platform.governance !== undefined);
    };
  }
  const { policy: file } = config;
  const current = await readPolicyFile(file);
  // An interrupted run may have written the file already.
  if (!current.equals(policy) && !current.equals(content))
    throw new CliError(EXIT.failed, `${file} has edits that are not active, so nothing was changed`, {
      advice: `apply them with ${lastmile`policy reload`}, or discard them with ${lastmile`policy show --out ${file}`}`,
    });
  return async (): Promise<undefined> => {
    if (content === policy) return;
    await replaceUnchanged(file, current, content);
    const reloaded = await client.admin('ReloadPolicy', {}).catch(restoring(file, content, policy));
    if (reloaded.policyHash !== policyHash(content))
      throw new CliError(EXIT.failed, `${file} was updated, but the broker loaded a different policy`, {
        advice: 'if the broker reads a copy, such as a ConfigMap, deploy the file; then repeat this command',
      });
  };
}

/** Says how to activate a manual change to who can authenticate. Only `governance` rules out a reload. */
export function activationStep({ config, platform }: Pick<Instance, 'config' | 'platform'>): string {
  if (platform.governance === undefined) {
    return `run ${lastmile`config reload`}${config.cluster ? ' on each broker' : ''}`;
  }
  return `restart ${config.cluster ? 'each broker in turn' : 'the broker'} (\`systemctl restart lastmile\`)`;
}

/** Holds the active configuration until the reload, so that a repeated run can recognise its own edit. */
export const previousConfigFile = (file: string): string => `${file}.before-workload-add`;

export async function applyConfig(
  { client, config: { file }, configBytes }: Instance,
  active: Buffer,
  content: Buffer,
): Promise<void> {
  await replaceFile(previousConfigFile(file), active);
  await replaceUnchanged(file, configBytes, content);
  await client.admin('ReloadConfiguration', {}).catch(restoring(file, content, active));
  await rm(previousConfigFile(file), { force: true });
}

/** Undoes a rejected edit, which a later reload would activate or fail on. Keeps an edit that may be active. */
function restoring(file: string, content: Buffer, active: Buffer): (error: LastmileError) => Promise<never> {
  return async (error) => {
    if (error.performed === 'no') await replaceUnchanged(file, content, active);
    throw error;
  };
}

async function replaceUnchanged(file: string, expected: Buffer, content: Buffer): Promise<void> {
  if (!(await replaceFile(file, content, { expected })))
    throw new CliError(EXIT.failed, `${file} changed while this command ran: repeat the command`);
}
