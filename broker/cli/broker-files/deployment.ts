/** Finds out whether the instance directory holds the broker's own files, deploys them, or is only a client of it. */

import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { MAX_POLICY_BYTES } from '../../../policy/load/load.ts';
import type { PolicyDocument } from '../../../policy/load/policy-text.ts';
import { composePolicy } from '../../../policy/tenants/compose.ts';
import { joinPolicy, splitPolicy } from '../../../policy/tenants/parts.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { fileStamp } from '../../common/fs/file-stamp.ts';
import { isDenied } from '../../common/text/read-file.ts';
import type { BrokerFiles__Output } from '../../proto/gen/lastmile/v1/BrokerFiles.ts';
import type { GetPolicyResponse__Output } from '../../proto/gen/lastmile/v1/GetPolicyResponse.ts';
import {
  ConfigError,
  type LastmileConfig,
  MAX_CONFIG_BYTES,
  parseConfig,
} from '../../server/config/config.ts';
import { policyHash } from '../../server/policy/history.ts';
import { readFileBytes } from '../input/files.ts';
import type { CliContext } from '../shared/context.ts';
import { type Overlay, readOverlay, sourceOf } from './overlay.ts';

/** A broker's configuration, and how changed files reach it. If neither `overlay` nor `remote` is set, the broker reads the instance's files. */
export interface Deployment {
  /** Its certificate, key and trust bundle are files on this machine, or undefined. So is its policy, unless `remote` is set. */
  readonly config: LastmileConfig;
  /** The broker's lastmile.yaml. Undefined if this machine has no current copy; `config` then has only what the broker reports. */
  readonly configBytes: Buffer | undefined;
  readonly isCluster: boolean;
  /** Set if changes reach the broker through `kubectl apply`. */
  readonly overlay?: Overlay | undefined;
  /** Set if no file on this machine reaches the broker. Has the paths on the broker's host. */
  readonly remote?: BrokerFiles__Output | undefined;
}

const configFile = ({ cwd }: CliContext, instance: string): string => resolve(cwd, instance, 'lastmile.yaml');

async function readConfigFile(context: CliContext, file: string): Promise<Deployment> {
  const configBytes = await readFileBytes(context, file, MAX_CONFIG_BYTES);
  const config = parseConfig(configBytes, { file });
  return { config, configBytes, isCluster: config.cluster !== undefined };
}

/** Judges by the directory alone, so it cannot tell a copy from the broker's own files. */
export async function deploymentFromDirectory(context: CliContext, instance: string): Promise<Deployment> {
  const deployment = await readConfigFile(context, configFile(context, instance));
  const { config } = deployment;
  const overlay = readOverlay(config.directory);
  if (overlay === undefined) return deployment;
  const { broker, trustBundle, policy } = config;
  const sources = {
    // An overlay has no development CA.
    profile: 'production' as const,
    broker: {
      ...broker,
      certificate: sourceOf(overlay, broker.certificate),
      key: sourceOf(overlay, broker.key),
    },
    trustBundle: sourceOf(overlay, trustBundle),
    policy: sourceOf(overlay, policy) ?? join(config.directory, 'policy.yaml'),
  };
  return { ...deployment, config: { ...config, ...sources }, overlay };
}

/**
 * Compares the instance directory with the files that the broker reports.
 * @param files from GetPolicy
 * @throws CliError if the broker did not report them
 */
export async function deploymentFromReport(
  context: CliContext,
  instance: string,
  files: BrokerFiles__Output | null | undefined,
): Promise<Deployment> {
  if (!files) throw new CliError(EXIT.failed, 'the broker did not say which files it reads');
  const file = configFile(context, instance);
  const isMissing = !existsSync(file) && !isDenied(file);
  if (isMissing) return remoteDeployment(file, files);
  // The broker takes the stamp at each request, so it also matches a file with edits that are not active.
  if ((await fileStamp(file)) === files.configStamp) return readConfigFile(context, file);
  const deployment = await deploymentFromDirectory(context, instance).catch((error: unknown) => {
    // An unrelated file need not be valid.
    if (error instanceof ConfigError) return undefined;
    throw error;
  });
  if (deployment === undefined || deployment.config.trustDomain !== files.trustDomains[0]) {
    return remoteDeployment(file, files);
  }
  if (deployment.overlay) return { ...deployment, isCluster: files.isCluster };
  if (await isOnBrokersHost(deployment.config, files)) return deployment;
  if (deployment.config.sha256 !== files.configSha256) return remoteDeployment(file, files);
  return { ...deployment, config: withoutHostFiles(deployment.config, files), remote: files };
}

/** Queries the broker for its files, and compares the instance directory with them. */
export async function queryDeployment(
  context: CliContext,
  instance: string,
  client: ControlClient,
): Promise<Deployment> {
  return deploymentFromReport(context, instance, (await client.admin('GetPolicy', {})).files);
}

async function isOnBrokersHost(config: LastmileConfig, files: BrokerFiles__Output): Promise<boolean> {
  // The broker may have been started with another configuration file that names the same policy.
  const sharesPolicy = config.policy === files.policy;
  if (sharesPolicy && (await fileStamp(files.config)) === files.configStamp) return true;
  // A member's profile may lead to another member.
  return files.isCluster && config.cluster !== undefined && existsSync(config.state);
}

function withoutHostFiles(config: LastmileConfig, files: BrokerFiles__Output): LastmileConfig {
  return {
    ...config,
    profile: 'production',
    policy: files.policy,
    trustBundle: undefined,
    broker: { certificate: undefined, key: undefined, dnsName: files.dnsName || undefined },
  };
}

function remoteDeployment(file: string, files: BrokerFiles__Output): Deployment {
  const [trustDomain, ...others] = files.trustDomains;
  // The schema requires the other settings, which no command reads from a remote deployment.
  const document = {
    version: 1,
    profile: 'development',
    trust_domain: trustDomain,
    trust_domains: others.map((name) => ({ name, bundle_file: name })),
    administrators: files.administrators,
    listen: { workloads: '127.0.0.1:0', control: '127.0.0.1:0' },
    trust_bundle: 'bundle',
    broker: { certificate: 'certificate', key: 'key' },
    policy: 'policy',
    state: 'state',
    audit: { directory: 'audit', origin: 'unknown' },
    tokens: [{ name: 'a', module: '/module', label: 'a', pin: { file: 'pin' } }],
  };
  const config = withoutHostFiles(parseConfig(Buffer.from(JSON.stringify(document)), { file }), files);
  return { config, configBytes: undefined, isCluster: files.isCluster, remote: files };
}

/** True if the broker has stored this policy, so a file with it holds no work that could be lost. */
export async function isStoredPolicy(client: ControlClient, content: Uint8Array): Promise<boolean> {
  return (await findStoredPolicy(client, content)) !== undefined;
}

export async function findStoredPolicy(
  client: ControlClient,
  content: Uint8Array,
): Promise<GetPolicyResponse__Output | undefined> {
  try {
    return await client.admin('GetPolicy', { policyHash: policyHash(content) });
  } catch (error) {
    if (error instanceof LastmileError && error.reason === 'REQUEST_INVALID') return undefined;
    throw error;
  }
}

/** True for the directory of `init --for container`. The broker reads it, but sees no other path of this machine. */
export function isContainer({ config }: Deployment): boolean {
  return existsSync(join(config.directory, 'run-container.sh'));
}

export function mustPropose({ isCluster }: Deployment, active: PolicyDocument): boolean {
  return isCluster || active.governance !== undefined;
}

/** Empties the tenants' files instead of dropping them, because a policy that lacks one is invalid. */
export function platformDocument(policy: Buffer): PolicyDocument {
  const { platform, files } = splitPolicy(policy);
  const empty = files.map(({ tenant }) => ({ tenant, bytes: new Uint8Array() }));
  const composed = composePolicy(joinPolicy({ platform, files: empty }), {}, MAX_POLICY_BYTES);
  return composed.ok ? composed.written : {};
}
