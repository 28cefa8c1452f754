/** Runs the short-lived process in which `lastmile doctor` loads a module and tests a token. */

import {
  connectToParent,
  dropPermissions,
  dropPrivileges,
  readChildArguments,
  startLifeline,
} from '../../processes/child-side.ts';
import { FrameError } from '../../processes/frame-channel.ts';
import { findProfile } from '../../profiles/profiles.ts';
import { type DoctorCommand, type DoctorFinding, DoctorFrame } from '../../protocol/doctor-frames.ts';
import type { AsyncCryptoki } from '../cryptoki/async-cryptoki.ts';
import { loadModule } from '../cryptoki/shim.ts';
import { Pin } from '../sessions/login.ts';
import { asyncCalls, loadToken, logInToToken, openForObjects } from '../sessions/token-access.ts';
import { readInventory } from './inventory.ts';
import { removeProbeKeys } from './probe-keys.ts';
import { runTokenChecks } from './token-checks.ts';

/** The module is untrusted, so this process is isolated like a worker. `doctor` reports a crash as a finding. */
const child = readChildArguments();
await startLifeline();
let calls: AsyncCryptoki | undefined;
let isBusy = false;
let holdsLogin = false;

const channel = connectToParent({
  frame: (type, _id, payload) => {
    if (type === DoctorFrame.Stop) return void stop();
    if (type !== DoctorFrame.Order || isBusy) throw new FrameError(`frame of type ${type}`);
    isBusy = true;
    void execute(JSON.parse(payload.toString('utf8')) as DoctorCommand);
  },
  closed: () => {
    // exit() would block on, or crash in, a call that is still inside the module.
    if (isBusy) process.kill(process.pid, 'SIGKILL');
  },
});

/** A creation that is cut short can leave an object without a CKA_ID, which the removal would miss. */
async function stop(): Promise<void> {
  await calls?.halt();
  process.kill(process.pid, 'SIGKILL');
}

function tell(finding: DoctorFinding): void {
  channel.send(DoctorFrame.Finding, 0, Buffer.from(JSON.stringify(finding)));
  channel.flush();
}

async function execute(order: DoctorCommand): Promise<void> {
  try {
    if (order.part === 'inventory') takeInventory(order);
    else if (order.part === 'examination') await examineToken(order);
    else removeKeys(order);
    tell({ kind: 'done' });
  } catch (error) {
    tell({ kind: 'failed', why: error instanceof Error ? error.message : 'not an error' });
  }
  if (holdsLogin) return tell({ kind: 'holding' });
  // Exit with SIGKILL once all findings are sent, because the module may crash in its exit handlers.
  const leave = (): void => {
    if (channel.pendingBytes > 0 && !channel.isClosed) setTimeout(leave, 1);
    else process.kill(process.pid, 'SIGKILL');
  };
  leave();
}

function takeInventory(order: Extract<DoctorCommand, { part: 'inventory' }>): void {
  isolate();
  tell({ kind: 'step', step: 'loading the module and reading its metadata' });
  try {
    loadModule(order.module, { deepBind: order.deepBind !== false });
  } catch (error) {
    // graphene fails in the same way, and its error has the module's return code.
    readInventory(order.module, order.libraryParameters);
    throw error;
  }
  tell({ kind: 'inventory', inventory: readInventory(order.module, order.libraryParameters) });
}

async function examineToken(order: Extract<DoctorCommand, { part: 'examination' }>): Promise<void> {
  const reached = openToken(order);
  const observe = (finding: DoctorFinding): void => {
    if (finding.kind === 'login')
      holdsLogin = finding.outcome === 'accepted' && reached.profile.sharedLogin !== true;
    tell(finding);
  };
  calls = asyncCalls(reached.cryptoki, reached.token, reached.profile);
  await runTokenChecks({ ...reached, calls, order, tell: observe });
}

function removeKeys(order: Extract<DoctorCommand, { part: 'removal' }>): void {
  const { cryptoki, token, profile, pin } = openToken(order);
  tell({ kind: 'step', step: 'removing the test keys' });
  const session = openForObjects(cryptoki, token.slot);
  const { outcome, why } = logInToToken(cryptoki, token.slot, profile, session, pin);
  tell({ kind: 'login', outcome });
  if (outcome !== 'accepted') throw new Error(`login failed: ${why ?? outcome}`);
  removeProbeKeys(cryptoki, session, order.keys, tell);
}

function openToken(order: Exclude<DoctorCommand, { part: 'inventory' }>) {
  const profile = findProfile(order.profile, order.overrides, order.role);
  if (profile === undefined) throw new Error(`no profile \`${order.profile}\``);
  // Read the PIN before dropping privileges. The module runs as another user.
  const pin =
    order.pin &&
    Pin.read(order.pin, (message) => {
      if (order.part === 'examination') tell({ kind: 'warning', message });
    });
  isolate();
  return { ...loadToken(order.module, profile, order), profile, pin };
}

function isolate(): void {
  dropPrivileges(child.user);
  dropPermissions(['fs', 'child', 'worker', 'addon', 'wasi']);
}
