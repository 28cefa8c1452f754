/** Implements `lastmile init --production`, which applies defaults, validates the configuration and writes it. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { LOGINS } from '../../../../hsm-adapters/adapter.ts';
import { treeRoot } from '../../../../hsm-adapters/processes/isolation.ts';
import type { Profile } from '../../../../hsm-adapters/profiles/profile.ts';
import { findProfile } from '../../../../hsm-adapters/profiles/profiles.ts';
import { profileOf } from '../../../../hsm-adapters/profiles/token-profile.ts';
import { spiffeIdOrUndefined } from '../../../../policy/rule/scope.ts';
import { parseYamlSource } from '../../../../policy/source/source.ts';
import { formatAddress, type ListenAddress, listenAddress } from '../../../common/config/values.ts';
import { readTextSync } from '../../../common/text/read-file.ts';
import {
  ConfigError,
  type LastmileConfig,
  MAX_CONFIG_BYTES,
  parseConfig,
} from '../../../server/config/config.ts';
import { InitError } from '../../../server/instance/init-error.ts';
import { hasGroup } from '../../shared/host-groups.ts';
import { type Files, missingFiles, writeFiles } from '../../shared/write-files.ts';
import { containerPlatform } from './container.ts';
import { kubernetesPlatform, POD } from './kubernetes.ts';
import { pinData } from './pin-data.ts';
import type { Platform } from './platform.ts';
import { type LogKey, manualPlatform, nextSteps, productionFiles, writtenText } from './production-files.ts';
import { alreadySetUp, appliedOptions, existingConfig, type InitOutcome } from './repeated-init.ts';
import type { SharedUser } from './shared-user.ts';
import { systemdPlatform } from './systemd.ts';
import { moduleDirectories, type ProductionSettings, productionYaml } from './templates.ts';

/** The settings that `doctor` finds. */
export interface TokenAdvice {
  readonly login?: (typeof LOGINS)[number] | undefined;
  readonly identity?: string | undefined;
  readonly sessions?: number | undefined;
  /** JSON or YAML. */
  readonly overrides?: string | undefined;
  readonly logKey?: LogKey | undefined;
  readonly moduleDirectory?: string | undefined;
}

/** Paths are absolute. Undefined paths default to files beside lastmile.yaml. */
export interface ProductionOptions extends TokenAdvice, SharedUser {
  readonly platform:
    | { readonly name: 'systemd'; readonly metricsPort: number }
    | { readonly name: 'container'; readonly metricsPort: number; readonly image: string }
    | { readonly name: 'kubernetes'; readonly image: string; readonly hsms: readonly string[] }
    | undefined;
  readonly directory: string;
  readonly administrator: string;
  readonly brokerId: string | undefined;
  readonly certificate: string | undefined;
  readonly key: string | undefined;
  readonly trustBundle: string | undefined;
  /** IP address of the listener for workloads. */
  readonly host: string;
  readonly workloadsPort: number;
  readonly controlPort: number;
  readonly data: string;
  /** True if the broker will see `data` as this process does, and will run as the same user. */
  readonly isDataLocal?: boolean;
  readonly module: string;
  readonly profile: string;
  readonly label: string | undefined;
  readonly serial: string | undefined;
  readonly pinFile: string | undefined;
  readonly environment: Readonly<Record<string, string>>;
  readonly groups?: readonly string[];
  readonly devices?: readonly string[];
}

/** The credential name that deploy/systemd/lastmile.service loads. */
const PIN_CREDENTIAL = 'token-a';
/** Listen addresses inside the container. The container engine controls which are published, and where. */
const CONTAINER_ADDRESSES = {
  workloads: '0.0.0.0:7443',
  control: '0.0.0.0:7444',
  metrics: '0.0.0.0:9464',
} as const;

/** @throws InitError for a bad option or an existing file, or ConfigError */
export async function createProductionConfiguration(options: ProductionOptions): Promise<InitOutcome> {
  const plan = planProduction(options);
  const { config, files, texts, logKey, platform } = plan;
  const { directory } = options;
  const steps = nextSteps(directory, texts, logKey, platform);
  const written = `${writtenText(directory, platform)}\n\n${steps}`;
  const existing = existingConfig(config);
  if (existing === undefined) {
    // Fail before the data directory is created.
    missingFiles(files);
    await writeFiles([[config.file, await pinnedYaml(options, plan)], ...files]);
    return { steps: written, changed: true };
  }
  // Complete an interrupted run. After an edit, a missing file may have been moved on purpose.
  const isUnedited = readTextSync(config.file) === (await pinnedYaml(options, plan));
  const missing = isUnedited ? files.filter(([file]) => !existsSync(file)) : [];
  await writeFiles(missing);
  const applied = appliedOptions(existing, plan);
  if (missing.length > 0) return { steps: written, changed: true, applied };
  return { steps: `${alreadySetUp(directory)}\n\n${steps}`, changed: false, applied };
}

/** Creates the state directory if it can, and returns lastmile.yaml with its ID. */
export async function pinnedYaml({ isDataLocal }: ProductionOptions, plan: ProductionPlan): Promise<string> {
  if (isDataLocal !== true) return plan.yaml;
  return productionYaml({ ...plan.texts, dataId: await pinData(plan.config) });
}

export interface ProductionPlan {
  readonly config: LastmileConfig;
  readonly yaml: string;
  readonly files: Files;
  readonly texts: ProductionSettings;
  readonly logKey: LogKey;
  readonly platform: Platform;
}

/** Validates the options, and writes nothing. */
export function planProduction(
  options: ProductionOptions,
  more: Partial<Pick<ProductionSettings, 'dnsName' | 'createKey' | 'isCertificateInSecret'>> = {},
): ProductionPlan {
  const { directory, administrator, label, serial } = options;
  const [, trustDomain] = /^spiffe:\/\/([^/]+)\/./.exec(administrator) ?? [];
  if (trustDomain === undefined)
    throw new InitError(
      'SPIFFE_ID_INVALID',
      `the administrator must be a SPIFFE ID, such as spiffe://example.org/human/alice, not ${JSON.stringify(administrator)}`,
    );
  // On Kubernetes, default to the ID that the SPIRE controller manager assigns to a pod.
  const path =
    options.platform?.name === 'kubernetes'
      ? `ns/${POD.namespace}/sa/${POD.serviceAccount}`
      : 'lastmile/broker';
  const { brokerId = `spiffe://${trustDomain}/${path}` } = options;
  const broker = spiffeIdOrUndefined(brokerId);
  // Gateways hold the broker's key. If the two IDs were equal, a compromised gateway would be an administrator.
  if (broker?.trustDomain !== trustDomain || broker.segments.length === 0 || brokerId === administrator)
    throw new InitError(
      'SPIFFE_ID_INVALID',
      `the broker's SPIFFE ID must be a dedicated ID in ${trustDomain} that differs from the administrator's, not ${JSON.stringify(brokerId)}`,
    );
  const svid = (name: string): string => join(directory, 'svid', name);
  const listen = {
    workloads: formatAddress({ host: options.host, port: options.workloadsPort }),
    control: onLoopback(options.controlPort),
  };
  const { host } = findProfile(options.profile) ?? {};
  // An image has its own /etc/group.
  const isImage = options.platform !== undefined && 'image' in options.platform;
  const hostGroups = (host?.groups ?? []).filter((group) => isImage || hasGroup(group));
  const { texts, platform } = adaptToPlatform(options, {
    ...more,
    isShared: options.isShared,
    user: options.user,
    administrator,
    trustDomain,
    brokerId,
    certificate: options.certificate ?? svid('svid.pem'),
    key: options.key ?? svid('svid_key.pem'),
    trustBundle: options.trustBundle ?? svid('svid_bundle.pem'),
    ...listen,
    listen,
    data: options.data,
    token: {
      module: options.module,
      profile: options.profile,
      match: { ...(label === undefined ? {} : { label }), ...(serial === undefined ? {} : { serial }) },
      pin: pinOf(options),
      environment: { ...host?.environment, ...options.environment },
      groups: [...new Set([...(options.groups ?? []), ...hostGroups])],
      devices: options.devices,
      directory: options.moduleDirectory,
      advised: {
        login: options.login,
        identity: options.identity,
        sessions: options.sessions,
        overrides: parseOverrides(options),
      },
    },
  });
  const yaml = productionYaml(texts);
  const config = parseConfig(Buffer.from(yaml), { file: join(directory, 'lastmile.yaml') });
  const logKey = options.logKey ?? likelyLogKey(profileOf({ settings: config.tokens[0] }));
  return { config, yaml, files: productionFiles(directory, texts, platform), texts, logKey, platform };
}

function pinOf({ login, pinFile }: ProductionOptions): ProductionSettings['token']['pin'] {
  if (login === 'none') return undefined;
  return pinFile === undefined ? { credential: PIN_CREDENTIAL } : { file: pinFile };
}

function parseOverrides({ overrides }: TokenAdvice): unknown {
  if (overrides === undefined) return undefined;
  const parsed = parseYamlSource(Buffer.from(overrides), { file: '--overrides', maxBytes: MAX_CONFIG_BYTES });
  if (!parsed.ok) throw new ConfigError(parsed.issues);
  return parsed.source.value;
}

/** Prefers Ed25519, which every witness accepts, unless the key status list would outgrow the token's message limit. */
function likelyLogKey(profile: Profile | undefined): LogKey {
  if (profile === undefined) return 'none';
  const { lacks, makes, maxMessageBytes } = profile;
  if (maxMessageBytes !== undefined && makes.includes('ec')) return 'ES256';
  if (makes.includes('ed25519') && !lacks.includes('Ed25519')) return 'Ed25519';
  return makes.includes('ec') ? 'ES256' : 'none';
}

function adaptToPlatform(
  { platform: wanted, directory, pinFile: givenPinFile }: ProductionOptions,
  plain: ProductionSettings,
): { readonly texts: ProductionSettings; readonly platform: Platform } {
  switch (wanted?.name) {
    case undefined:
      return { texts: plain, platform: manualPlatform(directory, plain) };
    case 'systemd': {
      const texts = { ...plain, listen: { ...plain.listen, metrics: onLoopback(wanted.metricsPort) } };
      return { texts, platform: systemdPlatform(directory, texts) };
    }
    case 'container': {
      const pinFile = givenPinFile ?? join(directory, 'secrets', `${PIN_CREDENTIAL}.pin`);
      const texts = {
        ...plain,
        listen: CONTAINER_ADDRESSES,
        token: { ...plain.token, pin: plain.token.pin && { file: pinFile } },
      };
      const outside = { ...plain.listen, metrics: onLoopback(wanted.metricsPort) };
      const published = (['workloads', 'control', 'metrics'] as const).map(
        (name) => `${formatAddress(addressOf(outside[name]))}:${addressOf(CONTAINER_ADDRESSES[name]).port}`,
      );
      return {
        texts,
        platform: containerPlatform(directory, texts, { image: wanted.image, pinFile, published }),
      };
    }
    case 'kubernetes': {
      const texts = {
        ...plain,
        // Only the pod's security context names the user, so that an admission controller can change it.
        user: undefined,
        ...(plain.isCertificateInSecret ? POD.identityFiles : { workloadApi: POD.workloadApi }),
        // `kubectl port-forward` connects to the pod's loopback interface.
        listen: { ...CONTAINER_ADDRESSES, control: plain.control },
        token: {
          ...plain.token,
          pin: plain.token.pin && { file: POD.pinFile },
          directory: POD.tokenDirectory,
        },
      };
      const overlay = {
        base: join(treeRoot(), 'deploy/kubernetes/base'),
        image: wanted.image,
        hsms: wanted.hsms.map(addressOf),
        directories: moduleDirectories(texts),
        isShared: plain.isShared,
        user: plain.user,
        hasPin: plain.token.pin !== undefined,
      };
      return { texts, platform: kubernetesPlatform(directory, overlay) };
    }
  }
}

function onLoopback(port: number): string {
  return formatAddress({ host: '127.0.0.1', port });
}

/** Validates an address that is used outside lastmile.yaml. `parseConfig` validates the ones inside it. */
function addressOf(text: string): ListenAddress {
  const { data } = listenAddress().safeParse(text);
  if (data === undefined || data.port === 0)
    throw new InitError(
      'ADDRESS_INVALID',
      `${JSON.stringify(text)} is not an IP address and a port from 1 to 65535, such as 192.0.2.10:1792 or [2001:db8::10]:1792`,
    );
  return data;
}
