/** An operator who does what a warning says. */

import { writeFileSync } from 'node:fs';
import type { Host } from '../deployment/host.ts';
import { adviceIn } from '../model/alarms.ts';
import { KEYS } from '../model/terms.ts';
import type { World } from '../world.ts';
import { MAINTAINED_KEYS } from './keys.ts';
import { removeMember } from './members.ts';

type Procedure = (world: World, host: Host, ...words: string[]) => Promise<unknown>;

/** Advice that needs more than pasting a command. */
const PROCEDURES: [RegExp, Procedure][] = [
  [/^open anomaly findings.*`lastmile findings list`/, acknowledgeFindings],
  [
    /^the policy file differs.*(replace it with the output of `lastmile policy show`|revert the file)/,
    replacePolicyFile,
  ],
  [/was restored, and (.*) has not reported its records yet: see docs\/runbooks\/database-restored/, goOn],
  [
    /audit log refers to version \d+ of the cluster state.*see docs\/runbooks\/database-restored/,
    (world, host) => world.change(host, 'cluster go-on'),
  ],
  [/^rotation plan (\w+) waits.*`lastmile keys rotation roll-back KEY /, takeOutOfPlan],
  [
    /^the rotation of (\S+) waits: .*roll-back.*and start another with `lastmile keys rotate /,
    restartRotation,
  ],
  [/^replaced versions stay active/, deactivateReplaced],
  [
    /restart the broker to (end the warning|load the snapshot)$/,
    (world, host) => world.stop(host).then(() => world.start(host)),
  ],
  [/^the broker does not start: .*`lastmile audit accept /, acceptLog],
  [
    /^the tokens have unknown versions.* lastmile\/log/,
    (world, host) => world.change(host, 'keys unknown lastmile/log --dismiss'),
  ],
  [/^the tokens have unknown versions.*`lastmile keys unknown`/, adoptUnknown],
  [
    // The runbook says to replace a member that has diverged.
    /^the broker does not start: .*(`lastmile cluster remove|has continued without records|does not show that the cluster went on)/,
    (world, host) => removeMember(world, host, false),
  ],
  [/^the broker does not start: .*`lastmile cluster go-on/, goOnWithoutIt],
  [/^no token can use: ([^;]*).*`lastmile keys destroy/, destroyAgain],
  [/^token (\S+) cannot use: ([^;]*).*`lastmile tokens readmit.*`lastmile keys destroy/, readmitAndDestroy],
  [
    /^an interrupted operation .*\(CKA_ID (\w+)\) on the token with serial (\S+?)000[1-9].*remove it with the token's tools/,
    async (world, _host, ckaId, token) => world.deployment.hsms[token]?.device.remove(ckaId),
  ],
  [/^keys on a single token: ([^;]*).*`lastmile keys rotate KEY/, rotateEach],
  [/^keys with fewer replicas.*?: ([^;]*).*`lastmile keys bind/, restoreHsm],
  // The simulated CA has no parent to certify its next version.
  [
    /^the rotation of (\S+) waits: the certificate profile/,
    (world, host, key) => world.change(host, `keys rotation roll-back ${key}`),
  ],
];

export async function follow(world: World, host: Host, warning: string): Promise<void> {
  const [pattern, procedure] = PROCEDURES.find(([one]) => one.test(warning)) ?? [];
  if (procedure === undefined) await runPrinted(world, host, warning, new Set(['status']));
  else await procedure(world, host, ...pattern.exec(warning).slice(1));
}

/** Runs the commands in a text, and those that they print, up to the first change: any further ones are alternatives. */
async function runPrinted(world: World, host: Host, text: string, tried: Set<string>): Promise<boolean> {
  for (const line of adviceIn(text)) {
    if (tried.has(line)) continue;
    tried.add(line);
    const { code, printed } = await world.command(host, line);
    // A rotation stays paused while its plan is.
    if (code === 0 && line.includes('--reason') && !printed.includes('"paused": true')) return true;
    if (await runPrinted(world, host, printed, tried)) return true;
  }
  return false;
}

async function acceptLog(world: World, host: Host): Promise<void> {
  world.model.mayHaveLosses = true;
  await world.change(host, `audit accept --config ${host.path('lastmile.yaml')}`);
}

async function replacePolicyFile(world: World, host: Host): Promise<void> {
  const { answer } = await world.command(host, 'policy show');
  if (answer !== undefined) writeFileSync(host.path('policy.yaml'), answer.content);
}

/** Adopted versions only decrypt and verify, so the runbook says to rotate. That is urgent if no version is active. */
async function adoptUnknown(world: World, host: Host): Promise<void> {
  const { answer = [] } = await world.command(host, 'keys unknown --adopt --reason simulated');
  // The action `dismiss` may have placed two foreign objects under one number. The runbook says to dismiss those.
  for (const { version, why } of answer.find(({ key }) => key === KEYS.jwt)?.refused ?? []) {
    if (!why.includes('different CKA_IDs')) continue;
    await world.change(host, `keys unknown ${KEYS.jwt}@${version} --dismiss`);
  }
  for (const key of MAINTAINED_KEYS.filter((one) => answer.some((adopted) => adopted.key === one))) {
    const versions = await world.versions(host, key);
    if (!versions.some(({ state }) => state === 'active')) await world.change(host, `keys rotate ${key}`);
  }
}

/** The runbook says to start the awaited members, which the repair has done, and to go on without the lost ones. */
async function goOn(world: World, host: Host, awaited: string): Promise<void> {
  const origins = awaited.split(', ');
  if (world.deployment.hosts.some(({ origin }) => origins.includes(origin))) return;
  await world.change(host, `cluster go-on ${origins.map((origin) => `--without ${origin}`).join(' ')}`);
}

async function goOnWithoutIt(world: World, host: Host): Promise<void> {
  const [other] = world.deployment.running;
  if (other === undefined) return;
  const line = `cluster go-on --without ${host.origin}`;
  const { printed } = await world.command(other, `${line} --reason simulated`);
  // The repair has already tried to start the other awaited members.
  const awaited = /is also waiting for (.*?): start .*--without/.exec(printed)?.[1].split(', ');
  if (awaited !== undefined) await world.change(other, [line, ...awaited].join(' --without '));
}

async function takeOutOfPlan(world: World, host: Host, plan: string): Promise<void> {
  const { printed } = await world.command(host, `rotate status ${plan}`);
  for (const key of MAINTAINED_KEYS.filter((one) => printed.includes(one))) {
    await world.change(host, `keys rotation roll-back ${key}`);
  }
}

async function restartRotation(world: World, host: Host, key: string): Promise<void> {
  await world.change(host, `keys rotation roll-back ${key}`);
  await world.change(host, `keys rotate ${key}`);
}

async function readmitAndDestroy(world: World, host: Host, token: string, versions: string): Promise<void> {
  await world.change(host, `tokens readmit ${token}`);
  await destroyAgain(world, host, versions);
}

async function destroyAgain(world: World, host: Host, versions: string): Promise<void> {
  for (const version of versions.replaceAll('#', '@').split(', ')) {
    if (!world.model.holdings.destroyedVersions.has(version)) continue;
    await world.change(host, `keys deactivate ${version}`);
    const { answer } = await world.command(host, `keys outstanding ${version}`);
    await world.change(
      host,
      `keys destroy ${version} --despite-gaps${answer?.total > 0 ? ` --abandon ${answer.total}` : ''}`,
    );
  }
}

async function rotateEach(world: World, host: Host, keys: string): Promise<void> {
  for (const key of MAINTAINED_KEYS.filter((one) => keys.split(', ').includes(one))) {
    await world.change(host, `keys rotate ${key}`);
  }
}

async function acknowledgeFindings(world: World, host: Host): Promise<void> {
  const { answer } = await world.command(host, 'findings list');
  for (const { id } of answer?.findings ?? []) await world.change(host, `findings acknowledge ${id}`);
}

async function deactivateReplaced(world: World, host: Host): Promise<void> {
  for (const key of MAINTAINED_KEYS) {
    const active = (await world.versions(host, key)).filter(({ state }) => state === 'active');
    for (const { name } of active.slice(0, -1)) await world.change(host, `keys deactivate ${name}`);
  }
}

/** The vendor's backup turns up after the replacement has been readmitted. A clone may lack the replica instead. */
async function restoreHsm(world: World, host: Host, versions: string): Promise<void> {
  const { a, b, ...clones } = world.deployment.hsms;
  for (const former of b.formerDevices.splice(0)) b.device.restore(former);
  for (const clone of Object.values(clones)) clone.device.restore(a.device);
  for (const version of versions.match(/\S+#\d+/g)) {
    for (const token of ['b', ...Object.keys(clones)]) {
      await world.change(host, `keys bind ${version.replace('#', '@')} --token ${token}`);
    }
  }
}
