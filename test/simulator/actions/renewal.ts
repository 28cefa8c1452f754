/** A host that renews its own certificate, and a thief with a copy of its earlier files. */

import { createPrivateKey, X509Certificate } from 'node:crypto';
import type { PemPair } from '../../../broker/server/ca/pki.ts';
import { RENEWAL_CA_KEY } from '../../../policy/names/key-name.ts';
import { keyDigest, newKeyPem, renewalRequest } from '../../fakes/certificates/renewal-request.ts';
import { bootstrapCertificates, type Host } from '../deployment/host.ts';
import { ADDRESSES } from '../deployment/policy.ts';
import { sleep } from '../deployment/virtual-time.ts';
import { alarmsOf } from '../model/alarms.ts';
import { Answer } from '../model/answers.ts';
import type { Refusal } from '../model/outcome.ts';
import { DAY, HOUR, MINUTE } from '../model/terms.ts';
import { SETTLE_MS, type World } from '../world.ts';
import { type Actions, action } from './action.ts';
import { interrupt } from './faults.ts';
import { checkReported } from './places.ts';

interface Line {
  readonly number: number;
  readonly firstKey: string;
  current: PemPair;
  /** Saved before the request, and kept until a renewal succeeds. */
  pendingKey: string;
  /** What the last renewal superseded, and the model's `order` at that time. */
  copy?: PemPair & { readonly order: number };
  isCopyUsed?: true;
  /** True if the broker may have issued a certificate that the host never received. */
  isInterrupted?: boolean;
  /** How many later steps have retried the latest renewal. */
  retries?: number;
}

const lines = new WeakMap<World, Line>();

/** The operator gives the host a bootstrap certificate. */
function startLine(world: World): Line | undefined {
  const number = (lines.get(world)?.number ?? -1) + 1;
  const current = bootstrapCertificates[number];
  if (current === undefined) return undefined;
  lines.set(world, { number, firstKey: keyDigest(current.keyPem), current, pendingKey: newKeyPem() });
  return lines.get(world);
}

function liveLine(world: World): Line | undefined {
  const line = lines.get(world);
  if (line === undefined || !isUnexpired(world, line.current)) return undefined;
  return world.model.restrictions.stateOf(`freeze credential ${line.firstKey}`) === 'lifted'
    ? line
    : undefined;
}

function isUnexpired({ model }: World, { certificatePem }: PemPair): boolean {
  return new X509Certificate(certificatePem).validToDate.getTime() > model.now() + MINUTE;
}

function ask(world: World, host: Host, old: PemPair, keyPem: string, from?: string) {
  const caller = new X509Certificate(old.certificatePem);
  return world.deployment.network.call(
    host,
    caller,
    'Attestation.RenewCertificate',
    renewalRequest(old, keyPem),
    from,
  );
}

async function hasAlert(world: World, host: Host, line: Line): Promise<boolean> {
  await sleep(SETTLE_MS);
  const { printed } = await world.command(host, 'findings list');
  return printed.includes(line.firstKey);
}

/** A backup from before the CA's creation lacks it, until the repair adopts it. */
function hasLostCa({ model }: World, host: Host): boolean {
  return model.situation.has('recovery') && host.versions(RENEWAL_CA_KEY).length === 0;
}

function checkRefusal(world: World, host: Host, refusal: Refusal): void {
  const { model } = world;
  if (refusal.reason === 'EVIDENCE_REPLAYED') model.verdicts.violation('false-alarm', refusal.message);
  else if (refusal.reason === 'SVID_UNTRUSTED' && hasLostCa(world, host))
    model.verdicts.excuse('changesAfterBackup');
  else
    model.requireAccident({ host: host.name, workload: 'remote', operation: 'renew', refusal }, 'a renewal');
}

/** The host replaces its files with the renewed certificate and its key. */
async function install(world: World, host: Host, line: Line, certificatePem: string): Promise<void> {
  const { model } = world;
  line.copy = { ...line.current, order: ++model.order };
  line.current = { certificatePem, keyPem: line.pendingKey };
  line.pendingKey = newKeyPem();
  line.isInterrupted = false;
  if (model.situation.isHealthy && !line.isCopyUsed && (await hasAlert(world, host, line)))
    model.verdicts.violation('false-alarm', 'a certificate that nobody copied raised an alert');
}

async function checkAlarm(world: World, line: Line, id: string | undefined): Promise<void> {
  const { firstKey, retries = 0 } = line;
  await sleep(SETTLE_MS);
  for (const member of world.deployment.running) {
    const { answer } = await world.command(member, 'status');
    const shown = alarmsOf(answer).find(({ about }) => about.includes(firstKey))?.id;
    if (shown === id) continue;
    const isEarly = id === 'renewal-stopped' && shown === 'renewal-expired';
    world.model.verdicts.violationUnless(
      isEarly && retries >= 3 && 'futileRetries',
      'false-answer',
      `${member.name} shows ${shown} for a line, instead of ${id}`,
    );
  }
}

export const RENEWAL: Actions = {
  renew: action(3, async ({ world, host, pick }) => {
    const { model } = world;
    if (model.situation.troubles.includes('wrong-clock')) return false;
    if ((await world.versions(host, RENEWAL_CA_KEY)).length === 0) {
      if (!model.situation.isHealthy) return false;
      const { code } = await world.command(
        host,
        `keys create ${RENEWAL_CA_KEY} --purpose sign --algorithm ES256`,
      );
      if (code !== 0) return false;
    }
    if (!world.deployment.hasRenewal) {
      if (!model.situation.isHealthy) return false;
      world.deployment.hasRenewal = true;
      for (const member of world.deployment.running) {
        member.writeConfiguration();
        const { code } = await world.command(member, 'config reload');
        // Under `governance`, this setting needs a restart.
        if (code !== 0) await world.stop(member).then(() => world.start(member));
      }
    }
    const line = liveLine(world) ?? startLine(world);
    if (line === undefined) return false;
    // The service goes on using its certificate, which an unanswered renewal may have superseded days ago.
    const caller = new X509Certificate(line.current.certificatePem);
    await world.deployment.network.call(host, caller, 'Attestation.GetIdentity', {});
    line.retries = line.isInterrupted ? (line.retries ?? 0) + 1 : 0;
    line.isInterrupted = true;
    const isResponseLost = pick([false, true]);
    if (isResponseLost) await ask(world, host, line.current, line.pendingKey);
    const retriesLater = isResponseLost && pick([false, true]);
    if (retriesLater) return false;
    const { response, refusal } = await ask(world, host, line.current, line.pendingKey);
    if (refusal) checkRefusal(world, host, refusal);
    else await install(world, host, line, response.certificate);
    return refusal === undefined;
  }),

  /** An accident interrupts a renewal, and the host retries it at each broker, whatever they answer. */
  'retry-renewal': action(2, async (turn) => {
    const { world, host, pick } = turn;
    const { model, deployment } = world;
    const line = liveLine(world);
    if (line?.copy === undefined || line.isInterrupted || line.copy.order <= world.branchedAt) return false;
    if (model.situation.troubles.includes('wrong-clock')) return false;
    const certificates: string[] = [];
    const tryAt = async (member: Host) => {
      const { response, refusal } = await ask(world, member, line.current, line.pendingKey);
      if (refusal) checkRefusal(world, member, refusal);
      else certificates.push(response.certificate);
    };
    line.isInterrupted = true;
    line.retries = 0;
    await interrupt(turn, () => tryAt(host));
    for (const member of pick([deployment.running, deployment.running.toReversed()])) await tryAt(member);
    if (certificates.length === 0) return false;
    if (
      certificates.some((pem) => !new X509Certificate(pem).checkPrivateKey(createPrivateKey(line.pendingKey)))
    )
      model.verdicts.violation('spent-twice', 'a certificate was renewed for two keys');
    const files = certificates.map((pem, i) => deployment.write(`renewed-${i}`, pem));
    new Answer(
      model,
      host.name,
      await world.command(host, `audit find --signature ${files.join(' ')}`),
    ).checkExit();
    await install(world, host, line, certificates.at(-1));
    return true;
  }),

  'renew-copy': action(1, async ({ world, host }) => {
    const { model } = world;
    const line = liveLine(world);
    if (line?.copy === undefined || !isUnexpired(world, line.copy)) return false;
    // After lost history, a copy may go unnoticed.
    if (!model.situation.isHealthy || model.mayHaveGaps || line.copy.order <= world.branchedAt) return false;
    line.isCopyUsed = true;
    if ((await ask(world, host, line.copy, newKeyPem())).response)
      model.verdicts.violation('spent-twice', 'a certificate was renewed for two keys');
    if (!(await hasAlert(world, host, line)))
      model.verdicts.violation('false-answer', 'a copied certificate raised no alert');
    if (!(await world.change(host, `freeze credential ${line.firstKey}`))) return false;
    for (const member of world.deployment.running) {
      if ((await ask(world, member, line.current, line.pendingKey)).response)
        model.verdicts.violation('restriction-lost', `${member.name} renewed a frozen line`);
    }
    return true;
  }),

  /** A thief in another network has the host's current files. A later renewal by the host must raise no alert. */
  'renew-elsewhere': action(1, async ({ world, host }) => {
    const { model } = world;
    const line = liveLine(world);
    if (line?.copy === undefined || line.isInterrupted || line.copy.order <= world.branchedAt) return false;
    const { response, refusal } = await ask(world, host, line.current, newKeyPem(), ADDRESSES.thief);
    if (response) model.verdicts.violation('restriction-lost', `${host.name} renewed in a wrong network`);
    else if (refusal.reason === 'POLICY_DENIED') await checkReported(world, host, 'remote');
    else checkRefusal(world, host, refusal);
    return refusal?.reason === 'POLICY_DENIED';
  }),

  /** The host's timer breaks. Every member must say so before the certificate expires, and still afterwards. */
  'stop-renewing': action(1, async ({ world, host, pick }) => {
    const { model } = world;
    const line = liveLine(world);
    if (line?.copy === undefined || line.isInterrupted || line.copy.order <= world.branchedAt) return false;
    // A repair dismisses a stopped line.
    if (!model.situation.isHealthy || line.copy.order <= world.repairedAt) return false;
    const expiresAt = new X509Certificate(line.current.certificatePem).validToDate.getTime();
    await world.pass(Math.max(0, expiresAt - HOUR - model.now()));
    await checkAlarm(world, line, 'renewal-stopped');
    await world.pass(DAY);
    await checkAlarm(world, line, 'renewal-expired');
    if (pick([false, true]) && (await world.change(host, `ca dismiss ${line.firstKey}`))) {
      await checkAlarm(world, line, undefined);
    }
    return true;
  }),

  'rotate-renewal-ca': action(0.5, ({ world, host }) =>
    world.change(host, `keys rotate ${RENEWAL_CA_KEY} --overlap 0`),
  ),
};
