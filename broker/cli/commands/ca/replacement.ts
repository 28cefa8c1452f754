/**
 * Implements `lastmile ca replace`, which moves an instance to a new bootstrap CA without the old CA's key.
 *
 * Every write replaces one file atomically and keeps every private key. Both roots are trusted before the first
 * certificate moves and until the last has moved, so a crash locks nobody out. The files show what is left to do.
 */

import { X509Certificate } from 'node:crypto';
import { existsSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { lastmile, lastmileLine } from '../../../base/command-hint.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { replaceFile } from '../../../common/fs/replace-file.ts';
import type { LastmileConfig } from '../../../server/config/config.ts';
import type { Deployment } from '../../broker-files/deployment.ts';
import { applyCommand, applyPodFilesCommand, type Overlay } from '../../broker-files/overlay.ts';
import { stepsText } from '../../broker-files/remaining-steps.ts';
import type { Input } from '../../runner/runner.ts';
import { confirm } from '../../shared/confirm.ts';
import { withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { type Attempt, askMembers, identify, isNoResponse } from '../../shared/members.ts';
import { table, write } from '../../shared/output.ts';
import { controlAddress, findDeployment, hasIdentity, withCaClient } from './authority/ca-connection.ts';
import { readEligibility, refusalOf } from './authority/eligibility.ts';
import { readCertificate, spiffeIdIn } from './authority/identity-files.ts';
import { requireOutside } from './authority/location.ts';
import { caFiles, isBootstrapRoot, isIssuedBy, type OwnCa, openCa } from './authority/own-ca.ts';
import {
  type Holder,
  type Inventory,
  install,
  isValidNow,
  missingDnsName,
  placesOf,
  readInventory,
} from './holders.ts';
import { moveRenewals, requireMovedLines } from './move-renewals.ts';
import type { ReplaceFlags } from './options.ts';
import {
  abridged,
  authorityOf,
  isLoopback,
  RELOAD_MS,
  readSightings,
  type Survey,
  stragglers,
  unreachable,
} from './remote-holders.ts';
import { readCertificates } from './renewal.ts';
import { isInProfile, readStoredPem, replaceStoredPem } from './stored-pem.ts';

type Step = 'trust' | 'move' | 'retire';

interface Replacement {
  readonly certificates: ReturnType<typeof listing>;
  readonly unreachable: readonly string[];
  /** Null in a dry run. */
  readonly completed: Step | null;
  readonly next: string;
}

interface Plan {
  readonly context: CliContext;
  readonly flags: ReplaceFlags;
  readonly config: LastmileConfig;
  readonly inventory: Inventory;
  readonly broker: Holder;
  /** The broker's trust bundle file. */
  readonly bundle: string;
  readonly oldRoots: readonly X509Certificate[];
  /** True if an earlier run added the new root to `bundle`. */
  readonly isTrusted: boolean;
  /** If set, the broker sees each step only after `kubectl apply`. */
  readonly overlay?: Overlay | undefined;
}

/** The broker checks its files every ten seconds. */
const BROKER_RELOAD_MS = 15_000;
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\r?\n?/g;

/** Names the old roots, which the instance's files no longer show once the certificates have moved. */
const recordFile = (keyFile: string): string => join(dirname(keyFile), 'replaces.pem');
const includes = (roots: readonly X509Certificate[], root: X509Certificate): boolean =>
  roots.some(({ publicKey }) => publicKey.equals(root.publicKey));
const issuerAmong = (roots: readonly X509Certificate[], { old }: Holder) =>
  roots.find((root) => isIssuedBy(old, root.toString()));

export async function replaceCa(
  caDir: string,
  { context, flags, say }: Input<unknown, ReplaceFlags>,
): Promise<Replacement> {
  if (caDir === '') throw new CliError(EXIT.usage, "the new CA's directory must not be empty text");
  const deployment = await findDeployment(context, flags);
  requireBrokersFiles(deployment);
  const { config } = deployment;
  const { keyFile, passphraseFile = keyFile } = caFiles(context, { ...flags, caDir });
  if (existsSync(dirname(keyFile)) && !statSync(dirname(keyFile)).isDirectory())
    throw new CliError(EXIT.usage, `${caDir} is not a directory`);
  const modules = config.tokens.map(({ directory }) => directory ?? '/');
  requireOutside(
    [keyFile, passphraseFile],
    [config.directory, config.state, config.audit.directory, ...modules],
  );
  const plan = { ...(await readPlan(context, flags, config, keyFile)), overlay: deployment.overlay };
  const survey = await preview(plan);
  const elsewhere = survey ? unreachable(survey, plan.oldRoots) : [];
  const until = lastStep(plan, elsewhere);
  let certificates = listing(plan, survey);
  const rows = [
    ...certificates.map(({ file, spiffeId, skipped }) => [
      spiffeId,
      file,
      skipped ? `skip: ${skipped}` : 'move',
    ]),
    ...elsewhere.map((id) => [id, 'not on this host', 'move it on its host, or use `ca issue`']),
  ];
  const planText = table(['IDENTITY', 'CERTIFICATE', 'PLAN'], rows);
  await say(planText);
  if (flags.dryRun) {
    const next = `Nothing was changed. Without --dry-run, this would ${EFFECTS[until]}.`;
    return { certificates, unreachable: elsewhere, completed: null, next };
  }
  // Whoever answers the prompt must have seen the plan.
  if (flags.json && !flags.yes) await write(context.stderr, planText);
  await confirm(context, {
    isAgreed: flags.yes === true,
    question: `This will ${EFFECTS[until]}.`,
    otherwise: 'nothing was changed',
    advice: 'check the list, then add --yes',
  });

  const ca = await openCa(context, { ...flags, caDir }, config.trustDomain);
  if (ca.trustDomain !== config.trustDomain)
    throw new CliError(EXIT.usage, `the CA in ${caDir} is for ${ca.trustDomain}, not ${config.trustDomain}`);
  await replaceFile(recordFile(keyFile), plan.oldRoots.join(''));
  await trust(plan, ca);
  await prepareRenewals(plan, ca);
  if (until !== 'trust') certificates = listing(plan, await move(plan, ca));
  if (until === 'retire') await retire(plan, ca);
  return { certificates, unreachable: elsewhere, completed: until, next: nextSteps(plan, caDir, until) };
}

function requireBrokersFiles({ config, overlay, remote }: Deployment): void {
  if (remote) {
    throw new CliError(
      EXIT.usage,
      "the broker's certificate and trust bundle are on another host, so nothing was changed",
      {
        advice:
          'run this command on that host; then copy the trust bundle and your new certificate from there',
      },
    );
  }
  if (overlay && (config.broker.certificate === undefined || config.trustBundle === undefined)) {
    throw new CliError(EXIT.usage, "the pod's certificate is not from this overlay's bootstrap CA", {
      advice: 'replace the CA where the certificate is issued: in SPIRE, or in the issuer of the Secret',
    });
  }
}

const EFFECTS: Record<Step, string> = {
  trust: 'trust the new CA beside the old one, and move no certificate yet',
  move: 'move these certificates to the new CA, and keep trusting the old one',
  retire: 'move these certificates to the new CA, and stop trusting the old one',
};

function overlaySteps(
  { inventory, bundle, flags }: Plan,
  overlay: Overlay,
  caDir: string,
  done: Step,
): string {
  const steps = new Set([applyCommand(overlay)]);
  if (done !== 'move') {
    const pods = [...inventory.bundles].filter((file) =>
      file.startsWith(join(overlay.directory, 'workloads/')),
    );
    for (const file of pods) steps.add(applyPodFilesCommand(dirname(file)));
    steps.add(`copy ${bundle} to every other client that has its own copy`);
  }
  if (done === 'retire') return `${stepsText(steps)}From now on, give ${caDir} as --ca-dir.`;
  steps.add('wait two minutes, until every pod has the files');
  const { instance } = flags;
  if (done === 'trust') steps.add(lastmileLine`ca replace ${caDir} --until move --instance ${instance}`);
  else steps.add(lastmileLine`ca replace ${caDir} --until retire --instance ${instance}`);
  return stepsText(steps).trimEnd();
}

function nextSteps(plan: Plan, caDir: string, done: Step): string {
  const { bundle, config, overlay } = plan;
  if (overlay) return overlaySteps(plan, overlay, caDir, done);
  const members = config.cluster ? 'Repeat this command on every member of the cluster.\n' : '';
  if (done === 'trust')
    return `The trust bundle has both CAs.\n${members}Copy ${bundle} to every client that has its own copy.\nThen run ${lastmile`ca replace ${caDir} --until move`}.`;
  if (done === 'move') {
    return `The certificates are from the new CA.\n${members}Copy each one to its holder, if that runs elsewhere and does not renew itself.\nThen run ${lastmile`ca replace ${caDir} --until retire`}.`;
  }
  return `This broker no longer trusts the old CA.\n${members}Copy ${bundle} to every client that has its own copy, and create a new backup.\nFrom now on, give ${caDir} as --ca-dir. Keep it off this host.`;
}

async function readPlan(
  context: CliContext,
  flags: ReplaceFlags,
  config: LastmileConfig,
  keyFile: string,
): Promise<Plan> {
  const inventory = readInventory(context, config);
  const broker = inventory.holders.find(({ isBroker }) => isBroker);
  const bundle = config.trustBundle;
  if (broker === undefined || bundle === undefined)
    throw new CliError(EXIT.usage, 'this broker uses the Workload API, not a bootstrap CA');
  const roots = await readCertificates(context, bundle);
  const current = issuerAmong(roots, broker);
  if (current === undefined || !isBootstrapRoot(current))
    throw new CliError(EXIT.usage, `${broker.file} is not from a bootstrap CA in ${bundle}`);
  const next = existsSync(keyFile) ? [readCertificate(keyFile)] : [];
  const oldRoots = existsSync(recordFile(keyFile))
    ? await readCertificates(context, recordFile(keyFile))
    : [];
  if (!includes([...next, ...oldRoots], current)) oldRoots.push(current);
  if (oldRoots.length === 0)
    throw new CliError(
      EXIT.usage,
      `${dirname(keyFile)} holds the current CA: name a new directory for its successor`,
    );
  if (next.some((root) => root.validFromDate < current.validFromDate && !includes(roots, root)))
    throw new CliError(
      EXIT.usage,
      `${dirname(keyFile)} holds an earlier CA, which is not trusted: name a new directory`,
    );
  if (next.length === 0) {
    const others = roots.filter((root) => root !== current && isBootstrapRoot(root));
    for (const { subject } of others)
      context.warn?.(
        `${bundle} also has ${subject}, which stays trusted; to resume a replacement, name that CA's directory`,
      );
  }
  const isTrusted = next.some((root) => includes(roots, root));
  return { context, flags, config, inventory, broker, bundle, oldRoots, isTrusted };
}

/** Other machines need the new root before any certificate moves, so the first run stops for them. */
function lastStep(plan: Plan, elsewhere: readonly string[]): Step {
  const { flags, isTrusted, oldRoots, broker } = plan;
  if (plan.overlay) return overlayStep(plan);
  if (isSelfContained(plan, elsewhere)) return flags.until ?? 'retire';
  if (flags.until === undefined) return issuerAmong(oldRoots, broker) ? 'trust' : 'move';
  if (flags.until === 'trust' || isTrusted || flags.force) return flags.until;
  throw new CliError(EXIT.failed, 'clients on other machines cannot have the new root yet', {
    advice: 'start with --until trust; to lock them out until they have new files, add --force',
  });
}

/** Each step waits for the broker to see the previous one, so a run can take only one. */
function overlayStep({ flags: { until }, isTrusted, oldRoots, broker }: Plan): Step {
  const hasMoved = issuerAmong(oldRoots, broker) === undefined;
  if (until === undefined) return hasMoved ? 'move' : 'trust';
  const isReady = { trust: true, move: isTrusted, retire: hasMoved }[until];
  if (isReady) return until;
  throw new CliError(
    EXIT.failed,
    'an overlay needs `kubectl apply` after each step, so nothing was changed',
    {
      advice: `continue with --until ${isTrusted ? 'move' : 'trust'}`,
    },
  );
}

function isSelfContained({ config, inventory }: Plan, elsewhere: readonly string[]): boolean {
  if (config.cluster !== undefined) return false;
  if (elsewhere.length > 0) return false;
  if (config.renewal.workloads.length > 0) return false;
  if (!isLoopback(config.listen.workloads.host)) return false;
  if (!isLoopback(config.listen.control.host)) return false;
  // A program whose profile holds PEM text needs a restart between the steps.
  if ([...inventory.bundles, ...inventory.holders.flatMap(placesOf)].some(isInProfile)) return false;
  return inventory.holders.every(({ keyFile }) => keyFile !== undefined);
}

async function surveyOf({ context, config, inventory }: Plan, client: ControlClient): Promise<Survey> {
  return {
    config,
    inventory,
    eligibility: await readEligibility(client, config),
    sightings: await readSightings(context, client),
  };
}

/** The old CA may have been lost with every administrator's key, so the list must not depend on a working profile. */
async function preview(plan: Plan): Promise<Survey | undefined> {
  const { context, flags } = plan;
  let problem = 'there is no operator profile';
  try {
    if (hasIdentity(context, flags))
      return await withControlClient(context, flags, (client) => surveyOf(plan, client));
  } catch (error) {
    if (!(error instanceof LastmileError) || error.reason === 'POLICY_DENIED') throw error;
    problem = error.message;
  }
  context.warn?.(
    `the list omits other hosts, and may show frozen or removed identities, which will not move: ${problem}`,
  );
  return undefined;
}

function skipReason({ oldRoots }: Plan, survey: Survey | undefined, holder: Holder): string | undefined {
  if (!issuerAmong(oldRoots, holder)) return 'it has moved already, or is from another CA';
  return survey && refusalOf(survey.eligibility, holder);
}

function listing(plan: Plan, survey: Survey | undefined) {
  return plan.inventory.holders.map((holder) => ({
    file: holder.file,
    spiffeId: spiffeIdIn(holder.old),
    skipped: skipReason(plan, survey, holder),
  }));
}

/** Returns the bundle files that have an old root, with their roots. The broker's is last. */
async function oldBundles({
  context,
  inventory,
  bundle,
  oldRoots,
}: Plan): Promise<Map<string, X509Certificate[]>> {
  const found = new Map<string, X509Certificate[]>();
  for (const file of [...inventory.bundles.difference(new Set([bundle])), bundle]) {
    const roots = await readCertificates(context, file);
    if (roots.some((root) => includes(oldRoots, root))) found.set(file, roots);
  }
  return found;
}

async function trust(plan: Plan, ca: OwnCa): Promise<void> {
  for (const [file, roots] of await oldBundles(plan)) {
    if (!includes(roots, new X509Certificate(ca.certificate))) {
      await replaceStoredPem(file, `${readStoredPem(file).trimEnd()}\n${ca.certificate}`);
    }
  }
}

async function prepareRenewals(plan: Plan, ca: OwnCa): Promise<void> {
  const { context, flags, config, oldRoots } = plan;
  const from = oldRoots.at(-1);
  const to = new X509Certificate(ca.certificate);
  if (config.renewal.workloads.length === 0 || from === undefined) return;
  if (!flags.moveRenewals) {
    if (config.renewal.moveTo !== authorityOf(to)) {
      context.warn?.(
        'renewed certificates end with the old CA: unless it may have leaked, add --move-renewals',
      );
    }
    return;
  }
  if (plan.overlay) return moveRenewals(context, config.file, { from, to });
  await poll(
    plan,
    () => 'the broker does not accept the new CA',
    () => ask(plan, ca, async () => true),
  );
  await ask(plan, ca, (client) => moveRenewals(context, config.file, { from, to }, client));
}

async function move(plan: Plan, ca: OwnCa): Promise<Survey> {
  const { config, inventory, broker, oldRoots } = plan;
  async function reissue(holder: Holder): Promise<void> {
    const changes = { predecessor: issuerAmong(oldRoots, holder), dnsName: missingDnsName(config, holder) };
    const pem = await ca.renew(holder.old, undefined, changes);
    if (pem !== undefined) await install(holder, pem);
  }
  // Nobody can connect to a broker whose certificate has expired, this command included.
  if (!isValidNow(broker.old)) await reissue(broker);
  const members = await awaitBrokers(plan, ca, 'accept the new CA');
  if (config.renewal.workloads.length > 0 && !plan.flags.force && (await oldBundles(plan)).size > 0) {
    requireMovedLines(
      await surveyWithMembers(plan, ca, members),
      oldRoots,
      new X509Certificate(ca.certificate),
    );
  }
  const survey = await ask(plan, ca, (client) => surveyOf(plan, client));
  const due = inventory.holders.filter((holder) => skipReason(plan, survey, holder) === undefined);
  if (due.length > 0) await delay(RELOAD_MS);
  for (const holder of due) await reissue(holder);
  for (const holder of inventory.holders.filter((one) => issuerAmong(oldRoots, one) && !due.includes(one)))
    plan.context.warn?.(`${holder.file} was not moved: ${skipReason(plan, survey, holder)}`);
  return survey;
}

async function retire(plan: Plan, ca: OwnCa): Promise<void> {
  const { context, flags, config, oldRoots, bundle } = plan;
  const members = await awaitBrokers(plan, ca, 'present a certificate from the new CA', ca.certificate);
  const bundles = await oldBundles(plan);
  if (bundles.size > 0 && !flags.force) {
    await delay(2 * RELOAD_MS);
    const behind = stragglers(await surveyWithMembers(plan, ca, members), oldRoots);
    if (behind.length > 0)
      throw new CliError(
        EXIT.failed,
        `the old CA stays trusted, because these callers last used it: ${abridged(behind)}`,
        {
          advice:
            'repeat this command when each has made a request with its new certificate; to lock them out, add --force',
        },
      );
  }
  const unlessOld = (pem: string): string => (includes(oldRoots, new X509Certificate(pem)) ? '' : pem);
  for (const file of bundles.keys()) {
    await replaceStoredPem(file, readStoredPem(file).replace(CERTIFICATE, unlessOld));
  }
  if (plan.overlay) return;
  const remaining = new Set((await readCertificates(context, bundle)).map(String)).size;
  await poll(
    plan,
    () => `the broker has not loaded ${bundle}, and still trusts the old CA`,
    async () => {
      const { trustDomains } = await ask(plan, ca, (client) => client.admin('GetStatus', {}));
      return trustDomains.some(
        ({ name, x509Authorities }) => name === config.trustDomain && x509Authorities === remaining,
      );
    },
  );
}

/** A caller of another member can fail over to this one, unless it connects through that member's loopback. */
async function surveyWithMembers(plan: Plan, ca: OwnCa, members: readonly string[]): Promise<Survey> {
  const survey = await ask(plan, ca, (client) => surveyOf(plan, client));
  let { sightings } = survey;
  for (const control of members) {
    const atMember = { ...plan, flags: { ...plan.flags, control } };
    const seen = await ask(atMember, ca, (client) => readSightings(plan.context, client));
    sightings = sightings.concat(seen.filter(({ peer }) => !isLoopback(peer)));
  }
  return { ...survey, sightings };
}

function ask<T>(
  { context, flags, config }: Plan,
  ca: OwnCa,
  use: (client: ControlClient) => Promise<T>,
): Promise<T> {
  return withCaClient(context, flags, { config, ca }, use);
}

/**
 * Waits until this broker, and each member that `controls` leads to, serves a client of the new CA that trusts `roots`.
 * Returns the other addresses that responded.
 */
async function awaitBrokers(plan: Plan, ca: OwnCa, what: string, roots?: string): Promise<string[]> {
  const { context, flags, config, inventory } = plan;
  const listed = flags.force ? [] : [...inventory.controls];
  if (config.cluster && listed.length === 0 && plan.overlay === undefined) {
    context.warn?.(
      `did not check that the other members ${what}: that needs \`controls\` in a client profile, and no --force`,
    );
  }
  let place = flags.control ? `at ${flags.control}` : 'on this host';
  if (plan.overlay) place = 'in the pod';
  const problem = () => `the broker ${place} does not ${what}`;
  await poll(plan, problem, () => withCaClient(context, flags, { config, ca, roots }, async () => true));
  if (listed.length === 0) return [];
  const own = flags.control ?? controlAddress(config);
  const addresses = [...new Set([own, ...listed])];
  let reached: string[] = [];
  const ask = (control: string) =>
    withCaClient(context, { ...flags, control }, { config, ca, roots }, identify);
  await poll(plan, problem, async () => {
    const { attempts, absent } = await askMembers(context, addresses, ask);
    const refused = attempts.find(isRefusal);
    if (refused !== undefined) {
      place = `at ${refused.address}`;
      throw refused.reason;
    }
    for (const { origin } of absent) {
      context.warn?.(
        `did not check that ${origin} can ${what}: add its address to \`controls\` in a client profile`,
      );
    }
    reached = attempts.filter(({ status }) => status === 'fulfilled').map(({ address }) => address);
    return true;
  });
  return reached.filter((address) => address !== own);
}

/** An announced address that does not lead to its member may just not be the one to use from this host. */
function isRefusal<T>(attempt: Attempt<T>): attempt is Attempt<T> & PromiseRejectedResult {
  if (attempt.status === 'fulfilled') return false;
  if (attempt.isListed) return true;
  return attempt.reason instanceof LastmileError && !isNoResponse(attempt.reason);
}

/** Polls instead of calling ReloadConfiguration, which needs a credential that the broker already accepts. */
async function poll(
  { flags, overlay }: Plan,
  problem: () => string,
  isDone: () => Promise<boolean>,
): Promise<void> {
  const deadline = performance.now() + BROKER_RELOAD_MS + flags.timeout;
  let detail = '';
  while (performance.now() < deadline) {
    try {
      if (await isDone()) return;
    } catch (error) {
      if (!(error instanceof LastmileError)) throw error;
      detail = `: ${error.message}`;
    }
    await delay(500);
  }
  throw new CliError(EXIT.failed, problem() + detail, {
    advice: overlay
      ? `run \`${applyCommand(overlay)}\`, wait two minutes for the kubelet, and repeat this command`
      : 'check that it is running, and that its host has completed the previous step; then repeat this command',
  });
}
