/** `lastmile init --production`: says for what was left out what it is, and writes only what a broker takes. */

import { join } from 'node:path';
import { treeRoot } from '../../../hsm-adapters/processes/isolation.ts';
import { spiffeIdOrUndefined } from '../../../policy/rule/scope.ts';
import { formatAddress, type ListenAddress, listenAddress } from '../../common/config/values.ts';
import { parseConfig } from '../../server/config/config.ts';
import { InitError } from '../../server/dev/init-error.ts';
import { containerPlatform } from './container.ts';
import { kubernetesPlatform, POD } from './kubernetes.ts';
import type { Platform } from './platform.ts';
import { writeProductionFiles } from './production.ts';
import { type ProductionTexts, productionYaml } from './production-files.ts';
import { systemdPlatform } from './systemd.ts';

/** Paths are absolute. Undefined paths default to files beside lastmile.yaml. */
export interface ProductionOptions {
  /** The platform to write deployment files for, if any. */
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
  /** The directory for the state and the audit log. */
  readonly data: string;
  readonly module: string;
  readonly profile: string;
  readonly label: string | undefined;
  readonly serial: string | undefined;
  readonly pinFile: string | undefined;
  readonly environment: Readonly<Record<string, string>>;
}

/** The credential of deploy/systemd/lastmile.service. */
const PIN_CREDENTIAL = 'token-a';
/** The ports of the image. What is published of them, and where, the engine decides. */
const IN_IMAGE = { workloads: '0.0.0.0:7443', control: '0.0.0.0:7444', metrics: '0.0.0.0:9464' } as const;

/**
 * @returns what is left to do, for people
 * @throws InitError; ConfigError for what lastmile.yaml must not say
 */
export async function makeProductionConfiguration(options: ProductionOptions): Promise<string> {
  const { directory, administrator, pinFile, label, serial } = options;
  const [, trustDomain] = /^spiffe:\/\/([^/]+)\/./.exec(administrator) ?? [];
  if (trustDomain === undefined)
    throw new InitError(
      'SPIFFE_ID_INVALID',
      `the administrator is a SPIFFE ID, such as spiffe://example.org/human/alice, not ${JSON.stringify(administrator)}`,
    );
  // What SPIRE's controller manager gives a pod by default.
  const path =
    options.platform?.name === 'kubernetes'
      ? `ns/${POD.namespace}/sa/${POD.serviceAccount}`
      : 'lastmile/broker';
  const { brokerId = `spiffe://${trustDomain}/${path}` } = options;
  const broker = spiffeIdOrUndefined(brokerId);
  // Gateways hold the broker's key: taken over, they would be an administrator.
  if (broker?.trustDomain !== trustDomain || broker.segments.length === 0 || brokerId === administrator)
    throw new InitError(
      'SPIFFE_ID_INVALID',
      `the broker's SPIFFE ID is one of ${trustDomain} that nobody else has, the administrator neither, not ${JSON.stringify(brokerId)}`,
    );
  const svid = (name: string): string => join(directory, 'svid', name);
  const listen = {
    workloads: formatAddress({ host: options.host, port: options.workloadsPort }),
    control: onLoopback(options.controlPort),
  };
  const { texts, platform } = fitted(options, {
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
      pin: pinFile === undefined ? { credential: PIN_CREDENTIAL } : { file: pinFile },
      environment: options.environment,
    },
  });
  const yaml = productionYaml(texts);
  // What was said on the command line may not be what a configuration takes: then nothing is written.
  parseConfig(Buffer.from(yaml), { file: join(directory, 'lastmile.yaml') });
  return await writeProductionFiles(directory, yaml, texts, platform);
}

/** What a platform changes in lastmile.yaml, and what it adds. */
function fitted(
  { platform: wanted, directory, pinFile: givenPinFile }: ProductionOptions,
  plain: ProductionTexts,
): { readonly texts: ProductionTexts; readonly platform?: Platform } {
  const shipped = (path: string): string => join(treeRoot(), 'deploy', path);
  switch (wanted?.name) {
    case undefined:
      return { texts: plain };
    case 'systemd': {
      const texts = { ...plain, listen: { ...plain.listen, metrics: onLoopback(wanted.metricsPort) } };
      return { texts, platform: systemdPlatform(directory, texts, shipped('systemd/lastmile.service')) };
    }
    case 'container': {
      const pinFile = givenPinFile ?? join(directory, 'secrets', `${PIN_CREDENTIAL}.pin`);
      const texts = { ...plain, listen: IN_IMAGE, token: { ...plain.token, pin: { file: pinFile } } };
      const outside = { ...plain.listen, metrics: onLoopback(wanted.metricsPort) };
      const published = (['workloads', 'control', 'metrics'] as const).map(
        (name) => `${formatAddress(addressOf(outside[name]))}:${addressOf(IN_IMAGE[name]).port}`,
      );
      return {
        texts,
        platform: containerPlatform(directory, texts, { image: wanted.image, pinFile, published }),
      };
    }
    case 'kubernetes': {
      const texts = {
        ...plain,
        workloadApi: POD.workloadApi,
        // A forwarded port arrives on the pod's loopback.
        listen: { ...IN_IMAGE, control: plain.control },
        token: { ...plain.token, pin: { file: POD.pinFile }, directory: POD.tokenDirectory },
      };
      const overlay = {
        base: shipped('kubernetes/base'),
        image: wanted.image,
        hsms: wanted.hsms.map(addressOf),
      };
      return { texts, platform: kubernetesPlatform(directory, overlay) };
    }
  }
}

function onLoopback(port: number): string {
  return formatAddress({ host: '127.0.0.1', port });
}

/** For addresses that go elsewhere than into lastmile.yaml, whose own are checked with it. */
function addressOf(text: string): ListenAddress {
  const { data } = listenAddress().safeParse(text);
  if (data === undefined || data.port === 0)
    throw new InitError(
      'ADDRESS_INVALID',
      `${JSON.stringify(text)} is not an IP address and a port from 1 to 65535, such as 192.0.2.10:1792 or [2001:db8::10]:1792`,
    );
  return data;
}
