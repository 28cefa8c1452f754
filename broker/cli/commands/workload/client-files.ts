/** Plans a client's profile and certificate. Only the files of a removed workload are ever replaced. */

import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { pemCertificates } from '../../../common/text/pem.ts';
import { readTextSync } from '../../../common/text/read-file.ts';
import {
  isPemText,
  NAMES_NO_FILE,
  NOT_SHOWN,
  parseSecretJson,
  pemSourceExists,
  readPemSourceSync,
  resolvePemSource,
  shownPath,
} from '../../../common/text/secret-path.ts';
import { derItems } from '../../../evidence/shared/der-items.ts';
import { addClientTo } from '../../../server/dev/client-files.ts';
import { requireAuthority } from '../../../server/dev/renew.ts';
import { withinInstance } from '../../../server/instance/paths.ts';
import { readFileBytes } from '../../input/files.ts';
import type { CliContext } from '../../shared/context.ts';
import { json } from '../../shared/output.ts';
import { type Profile, requireProfileField, validateClientProfile } from '../../shared/profile.ts';
import { type Files, writeFiles } from '../../shared/write-files.ts';
import { awaitEarliestStart, type Eligibility } from '../ca/authority/eligibility.ts';
import { openTrustedCa, readCertificate, spiffeIdIn } from '../ca/authority/identity-files.ts';
import { type OwnCa, parsed } from '../ca/authority/own-ca.ts';
import { type Addresses, configuredSettings, isLocal } from './connection-settings.ts';
import type { AddFlags, FileFlags } from './flags.ts';
import { readableFreezes, refuseFrozenKey, type SuppliedKey, suppliedKey } from './frozen-key.ts';
import type { Instance } from './instance.ts';
import { podFiles, podSteps, serviceAddress } from './pod-files.ts';
import { planDiscard, refuseRemovedKey, removedFiles } from './removed-files.ts';

interface ClientFiles {
  readonly profile: string;
  readonly certificate: string | undefined;
  /** What the user must do with the files. */
  readonly steps?: readonly string[];
  /** True if `create` has a file to write. */
  readonly isNew: boolean;
  create(): Promise<unknown>;
}

/** What earlier commands have left for a name. */
export interface ClientPast {
  readonly freezes: Eligibility['freezes'];
  /** The files of a removed workload, which count as absent. */
  readonly removed: readonly string[];
}

type Client = ClientPast & Readonly<Record<'name' | 'spiffeId', string>>;
type InstanceDirectory = { readonly config: { readonly directory: string } };

const clientFile = ({ config }: InstanceDirectory, name: string): string =>
  join(config.directory, 'client', name);

/** Describes a file's step in a plan. */
export function fileStep(file: string | undefined, removed: readonly string[] = []): string | undefined {
  if (file === undefined) return undefined;
  if (removed.includes(file)) return `replace ${file}`;
  return `${existsSync(file) ? 'keep' : 'create'} ${file}`;
}

/** @param spiffeId the ID that the name has if its files do not say */
export async function readClientPast(
  instance: Instance,
  name: string,
  spiffeId: string,
): Promise<ClientPast> {
  const { context, client } = instance;
  const freezes = await readableFreezes(context, () => client.admin('ListFreezes', {}), name);
  const profile = findProfile(instance, name);
  return { freezes, removed: removedFiles(instance, freezes, { name, spiffeId, profile }) };
}

/** Returns a profile's file for a report, or undefined if the profile has PEM text or may have a secret in its place. */
export function reportedFile(source: string | undefined): string | undefined {
  if (source === undefined) return undefined;
  return existsSync(source) || shownPath(source) === source ? resolve(source) : undefined;
}

/** PEM text may also hold its owner's key, which another client must not get. */
export function withoutPrivateKeys(bundle: string): string {
  return bundle.replace(/-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(-----END [A-Z ]+-----|$)/gs, '');
}

/** Returns the file or PEM text with which a new client verifies the broker. */
export function bundleSource(context: CliContext, flags: FileFlags, operator: Profile): string {
  if (flags.trustBundle !== undefined) return givenBundle(context, flags.trustBundle);
  const advice = 'give it with --trust-bundle';
  return resolvePemSource(context.cwd, requireProfileField(operator, 'trustBundle', advice));
}

/** Resolves and checks `--trust-bundle`. The operator's own connection may not use it, and so proves nothing about it. */
export function givenBundle(context: CliContext, option: string): string {
  const source = resolvePemSource(context.cwd, option);
  const name = `--trust-bundle: ${shownPath(source)}`;
  if (!pemSourceExists(source)) throw new CliError(EXIT.usage, `${name} does not exist`);
  const { blocks } = pemCertificates([readPemSourceSync(source)], 'serverAuth');
  if (blocks.length === 0) throw new CliError(EXIT.usage, `${name} has no PEM certificates`);
  return source;
}

/** Returns the `trustBundle` of a new profile. */
export function bundleField(directory: string, bundle: string): string {
  return isPemText(bundle) ? withoutPrivateKeys(bundle) : withinInstance(directory, bundle);
}

export function findProfile(instance: InstanceDirectory, name: string): Profile | undefined {
  const file = clientFile(instance, `${name}.json`);
  if (!existsSync(file)) return undefined;
  const content: unknown = parsed(`cannot read ${file} as JSON`, () => parseSecretJson(readTextSync(file)));
  return validateClientProfile(content, file, instance.config.directory);
}

/** Returns the SPIFFE ID in the name's existing files: empty if they do not show it, undefined if there are none. */
export function profileIdentity(instance: Instance, name: string): string | undefined {
  const profile = findProfile(instance, name);
  const file = profile ? profile.certificate : clientFile(instance, `${name}.pem`);
  if (file === undefined || !pemSourceExists(file)) return profile && (profile.spiffeId ?? '');
  return spiffeIdIn(readCertificate(file));
}

/** Returns the profile with which the command connected, whose addresses a new profile repeats. */
export function operatorProfile(context: CliContext, instance: Instance, flags: FileFlags): Profile {
  const name = flags.as ?? context.env.LASTMILE_AS ?? 'operator';
  const profile = findProfile(instance, name);
  const file = 'the command line';
  if (instance.remote === undefined) return profile ?? { file, ...configuredSettings(instance.config) };
  // With all connection options given, the directory's profile may be for another broker.
  const given = [flags.control, flags.brokerId, flags.certificate, flags.privateKey, flags.trustBundle];
  const isUnused = flags.as === undefined && given.every((option) => option !== undefined);
  return profile === undefined || isUnused ? { file, control: flags.control } : profile;
}

/** A pod of the overlay's own cluster gets manifests, and any other workload a profile in `client/`. */
export async function planWorkloadFiles(
  context: CliContext,
  instance: Instance,
  client: Client,
  flags: AddFlags,
  jwt: { readonly profile: object; readonly audience: string } | undefined,
): Promise<ClientFiles> {
  const { overlay, config } = instance;
  const { name, spiffeId, removed } = client;
  if (overlay === undefined || jwt === undefined || flags.kubernetes === undefined) {
    const hadCertificate = removed.length > 0 && profileIdentity(instance, name) === spiffeId;
    const external = jwt?.profile ?? (flags.spiffeId && !hadCertificate ? { workloadApi: true } : undefined);
    return planClientFiles(context, instance, client, flags, external);
  }
  const operator = operatorProfile(context, instance, flags);
  const target = flags.target ?? serviceAddress(overlay);
  const brokerId = flags.brokerId ?? requireProfileField(operator, 'brokerId');
  const forPod = podFiles(overlay, {
    name,
    serviceAccount: flags.kubernetes,
    audience: jwt.audience,
    profile: { target, brokerId, brokerDnsName: config.broker.dnsName, spiffeId, ...jwt.profile },
    trustBundle: bundleSource(context, flags, operator),
  });
  if (config.workloadApi) {
    context.warn?.(
      `SPIRE rotates its roots: keep bundle.pem in workloads/${name} current, or use --spiffe-id`,
    );
  }
  const files = await planClientFiles(context, instance, client, { ...flags, target }, jwt.profile);
  const create = (): Promise<void> => files.create().then(() => writeFiles(forPod));
  const isNew = files.isNew || forPod.some(([file]) => !existsSync(file));
  return { ...files, isNew, steps: podSteps(overlay, name), create };
}

/**
 * @param external the profile's identity fields, if the workload needs no certificate
 * @param addresses the addresses of both listeners, for `client add`
 */
export async function planClientFiles(
  context: CliContext,
  instance: Instance,
  client: Client,
  flags: FileFlags,
  external: object | undefined,
  addresses?: Addresses,
): Promise<ClientFiles> {
  const { directory } = instance.config;
  const { name, spiffeId, freezes, removed } = client;
  const profile = clientFile(instance, `${name}.json`);
  const existing = removed.length > 0 ? undefined : findProfile(instance, name);
  const operator = operatorProfile(context, instance, flags);
  const brokerId = flags.brokerId ?? requireProfileField(operator, 'brokerId');
  if (spiffeId === brokerId) throw new CliError(EXIT.usage, `${spiffeId} is the broker's own identity`);
  const certificate = existing?.certificate ?? clientFile(instance, `${name}.pem`);
  const key = existing?.key ?? clientFile(instance, `${name}_key.pem`);
  const csr = flags.csr === undefined ? undefined : await readFileBytes(context, flags.csr, 65_536);
  const hasCertificate = removed.length === 0 && pemSourceExists(certificate);
  if (csr && ((existing && !existing.certificate) || hasCertificate) && !certifies(certificate, csr)) {
    throw new CliError(EXIT.failed, `${name} already has a credential for another key: choose another name`);
  }
  const trustBundle = (): string => bundleSource(context, flags, operator);
  const needsCertificate = Boolean(existing ? existing.certificate : !external) && !hasCertificate;
  const supplied = needsCertificate ? await keyToCertify(context, flags, client, key, csr) : undefined;
  const discard = await planDiscard(removed, key, supplied);
  const usesDevelopmentCa =
    addresses && !flags.caDir && !instance.remote && existsSync(join(directory, 'pki/ca.key'));
  const openIssuer = () =>
    usesDevelopmentCa ? developmentCa(directory) : openTrustedCa(context, flags, trustBundle());
  async function create(...others: Files): Promise<void> {
    const issued = needsCertificate
      ? await issueFiles(await openIssuer(), client, { certificate, key }, supplied)
      : [];
    await discard();
    await writeFiles([...issued, ...others]);
  }
  if (existing) {
    requireSameTarget(existing, flags.target);
    // An interrupted run leaves no profile, so this key may belong to a frozen certificate.
    if (needsCertificate && !csr && pemSourceExists(key)) {
      throw new CliError(
        EXIT.failed,
        `${shownPath(key)} has no certificate: move it, or give its CSR with --csr`,
      );
    }
    requireCreatable(existing, needsCertificate);
    return {
      profile,
      certificate: reportedFile(existing.certificate),
      isNew: needsCertificate,
      create,
    };
  }
  if (
    instance.config.profile === 'development' &&
    !(external ?? csr ?? flags.caDir ?? flags.target ?? hasCertificate)
  ) {
    return {
      profile,
      certificate: join(directory, 'pki', `${name}.crt`),
      isNew: true,
      async create() {
        const earliest = await awaitEarliestStart(freezes, spiffeId);
        await discard();
        await addClientTo({ directory, name, spiffeId, earliest });
      },
    };
  }

  const target = flags.target ?? requireProfileField(operator, 'target', 'give it with --target');
  if ((external ?? csr) && !flags.target && isLocal(target))
    context.warn?.(
      `${target} works only on this host: give --target HOST:PORT, or edit \`target\`${addresses ? ' and `control`' : ''} in ${profile}`,
    );
  const bundle = external && flags.spiffeId ? '' : trustBundle();
  const content = json({
    target,
    ...addresses,
    brokerId,
    brokerDnsName: instance.config.broker.dnsName,
    spiffeId,
    ...(bundle && { trustBundle: bundleField(directory, bundle) }),
    ...(external ?? {
      certificate: withinInstance(directory, certificate),
      key: withinInstance(directory, key),
    }),
  });
  return {
    profile,
    certificate: external ? undefined : certificate,
    isNew: true,
    create: () => create([profile, content]),
  };
}

function requireSameTarget({ file, target, control, controls }: Profile, given: string | undefined): void {
  if (given === undefined || [target, control, controls?.join(',')].includes(given)) return;
  throw new CliError(EXIT.failed, `${file} has another target: edit it there, or omit --target`);
}

/** A new file must not get a secret as its name. */
function requireCreatable(profile: Profile, needsCertificate: boolean): void {
  if (!needsCertificate) return;
  for (const field of ['certificate', 'key'] as const) {
    const source = profile[field];
    if (source === undefined || pemSourceExists(source)) continue;
    if (shownPath(source) === NOT_SHOWN) {
      throw new CliError(EXIT.usage, `${profile.file}: ${field}: ${NAMES_NO_FILE}`);
    }
  }
}

/** Returns undefined if the command generates the key. @throws CliError if the key is frozen or a removed workload's */
async function keyToCertify(
  context: CliContext,
  flags: FileFlags,
  client: Client,
  keyFile: string,
  csr: Buffer | undefined,
): Promise<SuppliedKey | undefined> {
  const { freezes, removed } = client;
  if (csr === undefined && removed.length > 0) return undefined;
  const supplied = await suppliedKey(keyFile, csr);
  if (supplied === undefined) return undefined;
  await refuseFrozenKey(context, async () => ({ freezes }), supplied);
  await refuseRemovedKey(context, flags, client, supplied);
  return supplied;
}

/** Dates the certificate after any cut-off. */
async function issueFiles(
  ca: Pick<OwnCa, 'issue'>,
  { spiffeId, freezes }: Client,
  paths: Record<'certificate' | 'key', string>,
  supplied: SuppliedKey | undefined,
): Promise<Files> {
  const earliest = await awaitEarliestStart(freezes, spiffeId);
  const spki = supplied?.publicKey.export({ type: 'spki', format: 'der' });
  const { certificate, key } = await ca.issue({ spiffeId, spki, earliest });
  if (key === undefined) return [[paths.certificate, certificate]];
  return [
    [paths.key, key],
    [paths.certificate, certificate],
  ];
}

async function developmentCa(directory: string): Promise<Pick<OwnCa, 'issue'>> {
  const authority = await requireAuthority(directory, Date.now());
  const { certifyKey, issueX509Svid } = await import('../../../server/ca/pki.ts');
  return {
    async issue({ spiffeId, spki, earliest }) {
      const request = { spiffeId, earliest };
      if (spki) return { certificate: await certifyKey(authority, request, spki, Date.now()) };
      const { keyPem, certificatePem } = await issueX509Svid(authority, request, Date.now());
      return { certificate: certificatePem, key: keyPem };
    },
  };
}

export function certifies(certificate: string, csr: Buffer): boolean {
  if (!pemSourceExists(certificate)) return false;
  const spki = readCertificate(certificate).publicKey.export({ type: 'spki', format: 'der' });
  return derItems(csr, 'the CSR').some(({ der }) => Buffer.from(der).includes(spki));
}
