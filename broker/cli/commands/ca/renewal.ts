/** Selects and replaces the certificates that `lastmile ca renew` renews. */

import { createPublicKey, generateKeyPairSync, type KeyObject, X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { lastmile } from '../../../base/command-hint.ts';
import { messageOf } from '../../../base/unknown.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { alternativeNamesOf } from '../../../common/text/alternative-names.ts';
import { pemCertificates } from '../../../common/text/pem.ts';
import type { LastmileConfig } from '../../../server/config/config.ts';
import type { Deployment } from '../../broker-files/deployment.ts';
import { applyCommand } from '../../broker-files/overlay.ts';
import { readInput, readPemInput, writeOutput } from '../../input/files.ts';
import { type ConnectionFlags, withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { table, write } from '../../shared/output.ts';
import { findDeployment, hasIdentity, selectsIdentity, withCaClient } from './authority/ca-connection.ts';
import {
  awaitEarliestStart,
  type Eligibility,
  isKeyFrozen,
  readEligibility,
  refusalOf,
} from './authority/eligibility.ts';
import { spiffeIdIn } from './authority/identity-files.ts';
import { type CaFlags, isIssuedBy, type OwnCa, openCa, parsed, publicKeyOf } from './authority/own-ca.ts';
import { isSelfRenewing, renewalCaKeys } from './authority/self-renewing.ts';
import { bootstrapRoots, hasOtherIssuer, isDue, withAccess } from './due.ts';
import { type Holder, install, isValidNow, missingDnsName, readInventory } from './holders.ts';
import type { RenewFlags } from './options.ts';
import { abridged, readSightings, unreachable } from './remote-holders.ts';
import { type Renewal, UNCHECKED } from './renewal-report.ts';
import { reportReplacedKey } from './replaced-keys.ts';
import { isInProfile, readStoredPem } from './stored-pem.ts';

interface Outcome {
  readonly pem?: string;
  readonly key?: string | undefined;
  readonly skipped?: string;
}
type Renewer = (holder: Holder) => Promise<Outcome>;

const NOTHING_DUE: Renewal = { isDue: false, certificates: [], unreachable: [], steps: new Set() };
const MAX_BYTES = 64 << 20;
/** The failures that a stopped broker or a certificate's dates cause. Any other failure stops the renewal. */
const CANNOT_ASK = ['BROKER_UNREACHABLE', 'BROKER_UNTRUSTED', 'SVID_EXPIRED', 'SVID_NOT_YET_VALID'];

export async function readCertificates(context: CliContext, file: string): Promise<X509Certificate[]> {
  const text = isInProfile(file) ? readStoredPem(file) : await readPemInput(context, file, MAX_BYTES);
  return parseCertificates(text, file);
}

function parseCertificates(text: string, file: string): X509Certificate[] {
  const { blocks, isCutOff } = pemCertificates([text]);
  if (isCutOff || blocks.length === 0)
    throw new CliError(EXIT.usage, `${file} has no PEM certificates, or is cut off`);
  return blocks.map((block) =>
    parsed(`${file} has a malformed certificate`, () => new X509Certificate(block)),
  );
}

/** Implements `ca sign`. Lists the certificates before the passphrase prompt, because the broker's host chose them. */
export async function signExported(
  context: CliContext,
  file: string,
  flags: CaFlags & { readonly days?: number; readonly allowExpired?: boolean },
): Promise<string> {
  const text = await readPemInput(context, file, MAX_BYTES);
  const due = parseCertificates(text, file);
  const [, serial, dnsName] = /^Add DNS name to (\w+): (\S+)/m.exec(text) ?? [];
  const addedName = (old: X509Certificate) => (old.serialNumber === serial ? dnsName : undefined);
  await write(
    context.stderr,
    table(
      ['TO RENEW', 'EXPIRES', ...(dnsName ? ['NEW DNS NAME'] : [])],
      due.map((old) => [
        spiffeIdIn(old),
        old.validToDate.toISOString(),
        ...(dnsName ? [addedName(old) ?? ''] : []),
      ]),
    ),
  );
  const expired = due.filter((old) => old.validToDate < new Date()).map(spiffeIdIn);
  if (expired.length > 0 && !flags.allowExpired) {
    throw new CliError(EXIT.failed, `${file} has expired certificates: ${expired.join(', ')}`, {
      advice: 'if their holders should regain access, add --allow-expired',
    });
  }
  const ca = await openCa(context, flags);
  const renewed = await Promise.all(due.map((old) => ca.renew(old, flags.days, { dnsName: addedName(old) })));
  for (const old of due.filter((_, i) => !renewed[i])) {
    context.warn?.(`skipping ${alternativeNamesOf(old)}: this CA did not issue it`);
  }
  if (!renewed.some(Boolean)) throw new CliError(EXIT.failed, 'no certificate was renewed');
  return renewed.join('');
}

/** Implements `ca renew`, for every certificate on this host if `names` is empty. */
export async function renewInstance(
  context: CliContext,
  names: readonly string[],
  flags: RenewFlags,
): Promise<Renewal> {
  const deployment = await findDeployment(context, flags);
  const { config } = deployment;
  noteBrokersCertificate(context, deployment, names);
  const inventory = readInventory(context, config);
  const selected = select(inventory.holders, names, flags);
  const holders = flags.ifDue ? await selectDue(context, flags, config, selected, names) : selected;
  if (flags.ifDue && holders.length === 0) return NOTHING_DUE;
  const ca = (flags.export ?? flags.import) === undefined ? await openCa(context, flags) : undefined;
  const changesKey = flags.newKey === true || flags.csr !== undefined;
  const isRecovery = changesKey && names.length > 0;
  let elsewhere: string[] = [];
  let renewalKeys: KeyObject[] = [];
  async function readAccess(client: ControlClient): Promise<Eligibility> {
    const eligibility = await readEligibility(client, config);
    const isForeign = ({ old }: Holder): boolean => ca !== undefined && !isIssuedBy(old, ca.certificate);
    if (isRecovery && holders.some(isForeign)) renewalKeys = await renewalCaKeys(client);
    if (names.length > 0) return eligibility;
    const sightings = await readSightings(context, client).catch((error: unknown) => {
      context.warn?.(`cannot search the audit log for certificates on other hosts: ${messageOf(error)}`);
      return [];
    });
    const roots = ca ? [new X509Certificate(ca.certificate)] : bootstrapRoots(config);
    elsewhere = unreachable({ config, inventory, eligibility, sightings }, roots).filter(
      (id) => !isSelfRenewing(config, id),
    );
    return eligibility;
  }
  const answer = await askBroker(context, flags, config, ca, (client) => readAccess(client)).catch(
    (error: unknown) => {
      if (error instanceof LastmileError && CANNOT_ASK.includes(error.reason)) return error;
      throw error;
    },
  );
  const eligibility = answer instanceof LastmileError ? undefined : answer;
  const exported: Buffer[] = [];
  let renew = exporter(config, exported);
  if (flags.import !== undefined) renew = await importer(context, flags.import, config, inventory.bundles);
  if (ca) renew = await issuer(context, flags, config, ca, inventory.holders, eligibility, renewalKeys);

  const ask = <T>(call: (client: ControlClient) => Promise<T>): Promise<T> =>
    askBroker(context, flags, config, ca, call);
  const renewing = { context, config, freezes: eligibility?.freezes ?? [], ask };
  const certificates = [];
  const remote: string[] = [];
  for (const holder of holders) {
    const { file, old } = holder;
    const refusal = skipReason(config, eligibility, holder, isRecovery);
    const { pem, key, skipped }: Outcome = refusal ? { skipped: refusal } : await renew(holder);
    if (pem) await install(holder, pem, key);
    if (key && !changesKey)
      context.warn?.(
        `${holder.keyFile} is a new key: the previous one was missing, or could not be checked for a freeze`,
      );
    const endLine =
      pem && changesKey ? await reportReplacedKey(renewing, holder, new X509Certificate(pem)) : undefined;
    if (pem && holder.keyFile === undefined) remote.push(file);
    const expires = (pem ? new X509Certificate(pem) : old).validToDate.toISOString();
    certificates.push({
      file,
      spiffeId: spiffeIdIn(old),
      expires,
      renewed: pem !== undefined,
      skipped,
      endLine,
    });
  }
  if (remote.length > 0)
    context.warn?.(`copy these to the machines that have their keys: ${abridged(remote)}`);
  if (flags.export !== undefined) await writeOutput(context, flags.export, exported);
  if (elsewhere.length > 0)
    context.warn?.(
      `not renewed, because this host has no certificate for them: ${abridged(elsewhere)}; renew them on the host that has their profiles, or use \`ca issue\``,
    );
  const steps = deploymentSteps(deployment, certificates);
  const brokerError = answer instanceof LastmileError ? answer : undefined;
  return { isDue: true, certificates, unreachable: elsewhere, steps, brokerError };
}

/** @throws CliError if the user named the broker, but its certificate is not renewed from here */
function noteBrokersCertificate(context: CliContext, deployment: Deployment, names: readonly string[]): void {
  const advice = brokerRenewalAdvice(deployment);
  if (advice === undefined) return;
  const problem = "the broker's certificate cannot be renewed from this directory";
  if (names.includes('broker')) throw new CliError(EXIT.usage, problem, { advice });
  if (names.length === 0) context.warn?.(`${problem}: ${advice}`);
}

function brokerRenewalAdvice({ config, overlay, remote }: Deployment): string | undefined {
  if (remote) {
    return `on its host run ${lastmile`ca renew --export due.pem`}, here ${lastmile`ca sign due.pem --out renewed.pem`}, and there ${lastmile`ca renew --import renewed.pem`}`;
  }
  if (overlay && config.broker.certificate === undefined) {
    return 'the pod gets it from SPIRE or from a Secret that the overlay does not generate, so its issuer renews it';
  }
  return undefined;
}

function deploymentSteps(
  { config, overlay }: Deployment,
  certificates: readonly { readonly file: string; readonly renewed: boolean }[],
): Set<string> {
  const isRenewed = certificates.some(({ file, renewed }) => renewed && file === config.broker.certificate);
  return new Set(overlay && isRenewed ? [applyCommand(overlay)] : []);
}

/** A named certificate that is due is never dropped, so the command fails if it cannot renew that one. */
async function selectDue(
  context: CliContext,
  flags: RenewFlags,
  config: LastmileConfig,
  holders: readonly Holder[],
  names: readonly string[],
): Promise<readonly Holder[]> {
  const due = holders.filter((holder) => isDue(config, holder));
  if (names.length > 0) return due;
  return withAccess(
    context,
    flags,
    config,
    due.filter((holder) => !hasOtherIssuer(config, holder)),
  );
}

function select(all: readonly Holder[], names: readonly string[], flags: RenewFlags): readonly Holder[] {
  const unknown = names.find((name) => !all.some((holder) => holder.names.includes(name)));
  if (unknown !== undefined)
    throw new CliError(EXIT.usage, `this host has no certificate for ${JSON.stringify(unknown)}`, {
      advice:
        'give the name of a profile in client/, its SPIFFE ID, or `broker`; for a certificate that is kept elsewhere, use `ca issue`',
    });
  const named = all.filter((holder) => holder.names.some((name) => names.includes(name)));
  if (flags.csr !== undefined && named.length !== 1)
    throw new CliError(EXIT.usage, '--csr needs the name of exactly one certificate');
  return names.length === 0 ? all : named;
}

/** Uses the CA if the operator's profile is missing, unusable or frozen, unless the user selected an identity. */
async function askBroker<T>(
  context: CliContext,
  flags: ConnectionFlags,
  config: LastmileConfig,
  ca: OwnCa | undefined,
  ask: (client: ControlClient) => Promise<T>,
): Promise<T> {
  if (ca === undefined) return withControlClient(context, flags, ask);
  if (!hasIdentity(context, flags)) return withCaClient(context, flags, { config, ca }, ask);
  try {
    return await withControlClient(context, flags, ask);
  } catch (error) {
    if (selectsIdentity(context, flags) || config.broker.certificate === undefined) throw error;
    if (!(error instanceof LastmileError && /^SVID_|FROZEN$/.test(error.reason))) throw error;
    return withCaClient(context, flags, { config, ca }, ask);
  }
}

function skipReason(
  config: LastmileConfig,
  eligibility: Eligibility | undefined,
  holder: Holder,
  isRecovery: boolean,
): string | undefined {
  // Its host has moved on from this key, so another certificate for it would look like a thief's copy.
  if (!isRecovery && !holder.isBroker && isSelfRenewing(config, spiffeIdIn(holder.old))) {
    return 'it renews itself; to start again, name it with --new-key';
  }
  return eligibility ? refusalOf(eligibility, holder, isRecovery) : offlineRefusal(config, holder);
}

/** Without the broker's answer, renews only what is needed to ask it. */
function offlineRefusal({ administrators }: LastmileConfig, { old, isBroker }: Holder): string | undefined {
  if (isBroker) return undefined;
  return administrators.includes(spiffeIdIn(old)) && !isValidNow(old) ? undefined : UNCHECKED;
}

async function issuer(
  context: CliContext,
  flags: RenewFlags,
  config: LastmileConfig,
  ca: OwnCa,
  all: readonly Holder[],
  eligibility: Eligibility | undefined,
  renewalKeys: readonly KeyObject[],
): Promise<Renewer> {
  async function certify(holder: Holder, publicKey?: KeyObject, key?: string): Promise<Outcome> {
    const spki = publicKey?.export({ type: 'spki', format: 'der' });
    const spiffeId = spiffeIdIn(holder.old);
    const earliest = await awaitEarliestStart(eligibility?.freezes ?? [], spiffeId);
    if (spki && isSelfRenewing(config, spiffeId) && renewalKeys.some((one) => holder.old.verify(one))) {
      return { pem: (await ca.issue({ spiffeId, spki, days: flags.days, earliest })).certificate, key };
    }
    const dnsName = missingDnsName(config, holder);
    const pem = await ca.renew(holder.old, flags.days, { spki, dnsName, earliest });
    return pem === undefined ? { skipped: 'this CA did not issue it' } : { pem, key };
  }
  if (flags.csr !== undefined) {
    const spki = await publicKeyOf(await readInput(context, flags.csr, 65_536));
    const publicKey = createPublicKey({ key: Buffer.from(spki), type: 'spki', format: 'der' });
    const twins = all.filter(({ old }) => old.publicKey.equals(publicKey));
    return async (holder) => {
      if (eligibility === undefined) return { skipped: UNCHECKED };
      if (isKeyFrozen(eligibility.freezes, publicKey)) return { skipped: "the CSR's key is frozen" };
      if (twins.length > 0) return { skipped: "the CSR's key is not new" };
      if (holder.keyFile) return { skipped: `its key is ${holder.keyFile}: delete that, or omit --csr` };
      return certify(holder, publicKey);
    };
  }
  function needsNewKey({ isBroker, keyFile }: Holder): boolean {
    if (flags.newKey) return true;
    // A backup holds no private key.
    if (isBroker) return keyFile !== undefined && !existsSync(keyFile);
    // A key that could not be checked may be frozen.
    return eligibility === undefined;
  }
  return async (holder) => {
    if (!needsNewKey(holder)) return certify(holder);
    if (holder.keyFile === undefined && eligibility === undefined) return { skipped: UNCHECKED };
    if (holder.keyFile === undefined) return { skipped: 'its key is on another machine: give --csr' };
    const sharer = all.find((other) => other !== holder && other.keyFile === holder.keyFile);
    if (sharer) return { skipped: `${sharer.file} uses the same key file: give each its own copy` };
    const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    return certify(holder, publicKey, privateKey.export({ type: 'pkcs8', format: 'pem' }).toString());
  };
}

function exporter(config: LastmileConfig, exported: Buffer[]): Renewer {
  return async (holder) => {
    const dnsName = missingDnsName(config, holder);
    // PEM readers ignore text between blocks, so an older `ca sign` still accepts the file.
    if (dnsName) exported.push(Buffer.from(`Add DNS name to ${holder.old.serialNumber}: ${dnsName}\n`));
    exported.push(Buffer.from(holder.old.toString()));
    return {};
  };
}

async function importer(
  context: CliContext,
  file: string,
  config: LastmileConfig,
  clientBundles: ReadonlySet<string>,
): Promise<Renewer> {
  const offered = await readCertificates(context, file);
  const bundles = config.trustBundle === undefined ? [...clientBundles] : [config.trustBundle];
  const roots = (await Promise.all(bundles.map((bundle) => readCertificates(context, bundle)))).flat();
  return async (holder) => {
    const { old } = holder;
    const dnsName = missingDnsName(config, holder);
    const names = [
      alternativeNamesOf(old),
      ...(dnsName ? [`${alternativeNamesOf(old)}, DNS:${dnsName}`] : []),
    ];
    const renewal = offered.find((next) => {
      if (!names.includes(alternativeNamesOf(next))) return false;
      if (!next.publicKey.equals(old.publicKey)) return false;
      if (next.serialNumber === old.serialNumber) return false;
      if (!isValidNow(next)) return false;
      if (isValidNow(old) && next.validFromDate < old.validFromDate) return false;
      return roots.some((root) => [old, next].every((one) => isIssuedBy(one, root.toString())));
    });
    return renewal ? { pem: renewal.toString() } : { skipped: 'the file has no renewal from its CA' };
  };
}
