/** An operator who follows the steps of an alarm's record, and knows nothing about the alarm beyond them. */

import type { Host } from '../deployment/host.ts';
import type { Alarm, RemedyStep } from '../model/alarms.ts';
import { KEYS } from '../model/terms.ts';
import type { World } from '../world.ts';
import { removeMember } from './members.ts';
import { decide } from './votes.ts';

interface Case {
  readonly world: World;
  readonly host: Host;
  readonly alarm: Alarm;
}

export const REFUSES_TO_START = 'the broker does not start';

/** `operands` are the words after the command's name. */
type Judgement = (at: Case, operands: string[]) => boolean;

const always: Judgement = () => true;
const only =
  (...ids: string[]): Judgement =>
  ({ alarm }) =>
    ids.includes(alarm.id);
const wasDestroyed: Judgement = ({ world }, [version]) => world.model.holdings.destroyedVersions.has(version);
const wasCompromised: Judgement = ({ world }, [version]) =>
  world.model.restrictions.stateOf(`compromise ${version}`) !== 'lifted';

/** For a command that has a condition: whether the condition holds. The operator skips any other such command. */
const JUDGEMENTS: Record<string, Judgement> = {
  'approvals accept-state': always,
  // The repair has set every clock.
  'clock accept': always,
  'cluster go-on': mayGiveUpRecords,
  'findings acknowledge': ({ alarm }, operands) =>
    operands.includes('--misuse') === (alarm.id === 'credential-copied'),
  // A stopped host is out of service, and an expired one is gone.
  'ca dismiss': only('renewal-stopped'),
  'freeze credential': only('renewal-expired'),
  'keys bind': always,
  'keys compromise': (at, operands) => at.alarm.id === 'key-versions-unknown' && wasCompromised(at, operands),
  'keys confirm': always,
  'keys deactivate': (at, operands) =>
    at.alarm.id === 'key-versions-stay-active' || wasDestroyed(at, operands),
  'keys destroy': wasDestroyed,
  // It fails on a token that lacks the key.
  'keys import': always,
  'keys prepare': always,
  'keys resume': (at, operands) =>
    at.alarm.id === 'key-versions-unknown'
      ? !wasCompromised(at, operands)
      : at.alarm.id === 'schedule-future-dated',
  'keys rotate': only('key-on-single-token', 'rotation-postponed-by-restore', 'schedule-future-dated'),
  'keys rotation resume': always,
  // The simulated CA has no parent to certify its next version.
  'keys rotation roll-back': only('rotation-needs-issuer-certificate'),
  'keys take-off': always,
  // The action `dismiss` may have placed two foreign objects under one number, which cannot be adopted.
  'keys unknown': ({ alarm }, operands) => {
    if (alarm.id === 'renewal-ca-missing') return operands.includes('--adopt');
    return operands[0] !== '--dismiss' || alarm.about.join() === KEYS.jwt;
  },
  'policy abort': always,
  'policy activate': isRightPolicy,
  'policy reload': always,
  'policy show': always,
  'rotate resume': always,
  // The simulated HSM has no PIN, so the operator always has just changed it with the vendor's tools.
  'tokens declare-pin-change': always,
  'tokens readmit': always,
  'tokens unblock': always,
  'tokens undrain': always,
};

/** The repair has tried to start every member. One that runs will report its records, unless it has lost them. */
function mayGiveUpRecords(at: Case, operands: string[]): boolean {
  if (at.alarm.remedy.length === 1) return true;
  const awaited = at.world.deployment.running.filter(({ origin }) => operands.includes(origin));
  return awaited.every(({ origin }) => hasLostRecords(at, origin));
}

/** The alarm names the member whose audit log refers to the lost records, unless that member raises it. */
function hasLostRecords({ host, alarm }: Case, origin: string): boolean {
  if (alarm.id !== 'cluster-records-lost') return false;
  return origin === (alarm.about[0] ?? host.origin);
}

/** The operator takes back an edit of the file, and wants the latest policy after a recovery. */
function isRightPolicy({ alarm }: Case, [, hash]: string[]): boolean {
  if (alarm.id === 'policy-superseded') return hash === alarm.about.at(-1);
  return alarm.remedy[0].command.includes(hash);
}

/** What the manual's sections say to do. `repair` has already done the others, such as starting a member. */
const PROCEDURES: Record<string, (at: Case) => Promise<unknown>> = {
  'docs/runbooks/alerts.md#restart-the-broker': restart,
  'docs/guides/approvals.md#approve-or-reject-from-the-command-line': decideOpenRequests,
  'docs/guides/maintain-tokens.md#restore-earlier-versions': restoreHsm,
  'docs/reference/token-maintenance.md#leftovers-of-an-interrupted-key-creation': removeLeftover,
};

export async function follow(at: Case): Promise<void> {
  for (const step of at.alarm.remedy) {
    if (step.command) await runIfRight(at, step);
    else if (step.page) await PROCEDURES[step.page]?.(at);
  }
}

/** Returns a printed command as `World` takes it. No simulated name contains a space or a quote. */
function typed(command: string): string {
  return command.slice('lastmile '.length).replaceAll("'…'", 'advised').replaceAll("'", '');
}

/** Returns the commands that a refusal or an answer quotes. */
export function adviceIn(text: string): string[] {
  const quoted = text.split('`').filter((_, index) => index % 2 === 1);
  return quoted.filter((span) => span.startsWith('lastmile ')).map(typed);
}

async function runIfRight(at: Case, { command, when }: RemedyStep): Promise<void> {
  const line = typed(command);
  if (at.alarm.id === REFUSES_TO_START) return await runForStopped(at, line);
  const name = Object.keys(JUDGEMENTS).find((one) => `${line} `.startsWith(`${one} `));
  if (when && !JUDGEMENTS[name]?.(at, line.slice(name.length + 1).split(' '))) return;
  if (name === 'keys destroy') await destroyAgain(at, line);
  else await runAfterCooldown(at, line);
}

/** After an approver's rejection, the broker says how long the operator must wait before asking again. */
async function runAfterCooldown({ world, host }: Case, line: string): Promise<void> {
  const { refusal } = await world.command(host, line);
  if (refusal?.metadata?.cooldown === undefined) return;
  await world.pass(Number.parseInt(refusal.metadata.retry_after, 10) * 1000);
  await world.command(host, line);
}

/** Of the ways to bring a stopped broker back, the operator takes the first that works. */
async function runForStopped({ world, host }: Case, line: string): Promise<void> {
  const [other] = world.deployment.running;
  if ((await world.start(host)) === undefined) return;
  if (line.startsWith('audit accept')) {
    world.model.mayHaveLosses = true;
    await world.command(host, line);
  } else if (line.startsWith('cluster remove')) {
    await removeMember(world, host, false);
  } else if (line.startsWith('cluster go-on') && other !== undefined) {
    await world.command(other, line);
  }
}

/** The version is already gone from the tokens, so the operator accepts each loss that the refusal would name. */
async function destroyAgain({ world, host }: Case, line: string): Promise<void> {
  const [, , version] = line.split(' ');
  const { answer } = await world.command(host, `keys outstanding ${version}`);
  await world.command(host, `${line} --despite-gaps${answer?.total > 0 ? ` --abandon ${answer.total}` : ''}`);
}

async function restart({ world, host }: Case): Promise<void> {
  await world.stop(host);
  if (world.deployment.hosts.includes(host)) await world.start(host);
}

async function decideOpenRequests({ world, host }: Case): Promise<void> {
  const { answer = [] } = await world.command(host, 'approvals list');
  const open = answer.filter(({ state }) => state === 'open');
  for (const { id } of open) await decide({ world, host }, id);
}

async function removeLeftover({ world, alarm }: Case): Promise<void> {
  const [token, ckaId] = alarm.about;
  if (alarm.id === 'leftover-may-be-used') world.deployment.hsms[token]?.device.remove(ckaId);
}

/** The vendor's backup turns up after the replacement has been readmitted. A clone may lack the replica instead. */
async function restoreHsm({ world, alarm }: Case): Promise<void> {
  if (alarm.id !== 'key-short-of-replicas') return;
  const { a, b, ...clones } = world.deployment.hsms;
  for (const former of b.formerDevices.splice(0)) b.device.restore(former);
  for (const clone of Object.values(clones)) clone.device.restore(a.device);
}
