/** Runs each `lastmile doctor` phase in a child process, so that a module's crash or hang cannot stop the command. */

import { KEY_GENERATION_LIMIT_MS } from '../../../../hsm-adapters/adapter.ts';
import {
  type ChildExit,
  type ChildUser,
  SupervisedChild,
} from '../../../../hsm-adapters/processes/child-process.ts';
import type { FrameChannel } from '../../../../hsm-adapters/processes/frame-channel.ts';
import { doctorFlags, entryUrl, treeRoot } from '../../../../hsm-adapters/processes/isolation.ts';
import {
  type DoctorCommand,
  type DoctorFinding,
  DoctorFrame,
  type TrialKey,
} from '../../../../hsm-adapters/protocol/doctor-frames.ts';
import type { DoctorExamination, DoctorOptions } from '../../shared/doctor-report.ts';

export interface ModuleLaunchOptions {
  readonly module: string;
  readonly directory: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly user: ChildUser | undefined;
}

type PhaseOptions = Pick<DoctorOptions, 'sessions' | 'hangLimitMs' | 'warn' | 'onProgress'>;

interface PhaseResult {
  readonly findings: readonly DoctorFinding[];
  readonly end: DoctorExamination['end'];
  /** The error message, or the step that hung or crashed. Undefined on success. */
  readonly detail: string | undefined;
}

const STARTING = 'starting';
/** Minimum timeout until the child reports its first step. A slow start on a busy machine is not a hung module. */
const START_LIMIT_MS = 30_000;

/** Runs one phase. If the module fails, hangs or crashes, the promise still resolves, with the findings so far. */
export function runDoctorPhase(
  place: ModuleLaunchOptions,
  options: PhaseOptions,
  order: DoctorCommand,
  interrupted?: AbortSignal,
  whileLoggedIn?: () => Promise<void>,
): Promise<PhaseResult> {
  const root = treeRoot();
  const pinFile = order.part === 'inventory' ? undefined : order.pin?.file;
  const findings: DoctorFinding[] = [];
  return new Promise((resolve) => {
    let step = STARTING;
    let hangTimer: NodeJS.Timeout | undefined;
    let isHung = false;
    let lastLogLine: string | undefined;
    let meanwhile: Promise<unknown> | undefined;
    const stop = () => child.channel?.send(DoctorFrame.Stop, 0, Buffer.alloc(0));
    const resetHangTimer = (leastMs = 0): void => {
      clearTimeout(hangTimer);
      hangTimer = setTimeout(
        () => {
          isHung = true;
          child.kill(new Error('the module is not responding'));
        },
        Math.max(options.hangLimitMs, step === STARTING ? START_LIMIT_MS : leastMs),
      );
    };
    const child = new SupervisedChild(
      {
        role: 'doctor',
        name: 'doctor',
        entry: entryUrl('hsm-adapters/pkcs11/doctor/doctor-process', root),
        flags: doctorFlags(root, { module: place.module, pinFile }),
        env: {
          ...place.environment,
          UV_THREADPOOL_SIZE: String(Math.min(1024, options.sessions + 1)),
        },
        cwd: place.directory,
        user: place.user,
      },
      {
        started: (channel: FrameChannel) => {
          resetHangTimer();
          channel.send(DoctorFrame.Order, 0, Buffer.from(JSON.stringify(order)));
        },
        frame: (type, _id, payload) => {
          if (type !== DoctorFrame.Finding) throw new Error(`doctor: unexpected frame type ${type}`);
          const finding = JSON.parse(payload.toString('utf8')) as DoctorFinding;
          if (finding.kind === 'step') step = finding.step;
          if (finding.kind === 'warning') options.warn?.(finding.message);
          options.onProgress?.(step);
          resetHangTimer(leastWaitAfter(finding));
          findings.push(finding);
          if (finding.kind === 'holding') meanwhile = Promise.resolve(whileLoggedIn?.()).then(stop);
        },
        exited: (exit) => {
          clearTimeout(hangTimer);
          void child
            .stop()
            .then(() => meanwhile)
            .then(() => resolve({ findings, ...outcomeOf(findings, exit, isHung, step, lastLogLine) }));
        },
        // Discard the module's own output except for the last line, which may explain a crash.
        log: (line) => {
          lastLogLine = line;
        },
      },
    );
    interrupted?.addEventListener('abort', stop);
    child.start();
  });
}

/**
 * A second process removes the test keys, because the first may have crashed, and the TPM module holds on to a key that
 * failed to sign until it is unloaded. `left` lists the CKA_IDs that may remain.
 * The child reports each key before creating it, so a crash cannot hide one.
 */
export async function examineAndCleanUp(
  place: ModuleLaunchOptions,
  options: PhaseOptions,
  order: Extract<DoctorCommand, { part: 'examination' }>,
  isRepeat = false,
): Promise<PhaseResult & { readonly left: readonly string[]; readonly mayLogInAgain: boolean }> {
  return await withStopSignals(options, async (interrupted) => {
    const { sessions: _, isReadOnly: __, ...token } = order;
    const remove = (keys: readonly TrialKey[], overrides: object | undefined) =>
      runDoctorPhase(place, options, { ...token, overrides, part: 'removal', keys });
    // A broker's replacement worker also logs in beside the old one.
    let beside: PhaseResult | undefined;
    const result = await runDoctorPhase(place, options, order, interrupted, async () => {
      beside = await remove([], order.overrides);
    });
    const examination: PhaseResult = interrupted.aborted
      ? { ...result, end: 'failed', detail: 'interrupted' }
      : result;
    const trials = remainingKeys(examination.findings);
    const isPinRejected = [...result.findings, ...(beside?.findings ?? [])].some(
      (one) => one.kind === 'login' && one.outcome === 'rejected',
    );
    if (trials.length === 0 || isPinRejected) {
      return { ...examination, left: trials.map(({ ckaId }) => ckaId), mayLogInAgain: !isPinRejected };
    }
    const overrides = result.findings.findLast((one) => one.kind === 'fix')?.overrides ?? order.overrides;
    const removal = await remove(trials, overrides);
    const findings = [...result.findings];
    if (beside !== undefined && beside.end !== 'done' && removal.end === 'done') {
      findings.push({
        kind: 'fix',
        overrides: { ...overrides, sharedLogin: true },
        reasons: ['a second process can log in only after the first has exited'],
      });
    }
    const left = remainingKeys([...findings, ...removal.findings]).map(({ ckaId }) => ckaId);
    const fixed = findings.findLast((one) => one.kind === 'fix')?.overrides;
    const mayLogInAgain = removal.end === 'done' && !interrupted.aborted;
    const isClean = mayLogInAgain && left.length === 0;
    if (isRepeat || fixed === undefined || !isClean || !mayBeExhausted(findings)) {
      return { ...examination, findings, left, mayLogInAgain };
    }
    const again = await examineAndCleanUp(place, options, { ...order, overrides: fixed }, true);
    const earlier = findings.filter(({ kind }) => kind === 'algorithm' || kind === 'fix');
    return { ...again, findings: [...earlier, ...again.findings] };
  });
}

/** Returns the keys that may remain. */
export async function removeTestKeys(
  place: ModuleLaunchOptions,
  options: PhaseOptions,
  order: Extract<DoctorCommand, { part: 'removal' }>,
): Promise<readonly TrialKey[]> {
  const { findings } = await runDoctorPhase(place, options, order);
  const created = order.keys.map((key): DoctorFinding => ({ ...key, kind: 'trial-key', is: 'made' }));
  return remainingKeys([...created, ...findings]);
}

/** While `run` runs, a signal only aborts `interrupted`, so that `run` can still remove its test keys. */
export async function withStopSignals<T>(
  { warn }: Pick<DoctorOptions, 'warn'>,
  run: (interrupted: AbortSignal) => Promise<T>,
): Promise<T> {
  const interruption = new AbortController();
  const interrupt = (): void => {
    interruption.abort();
    // Silence invites SIGKILL, which leaves keys behind.
    warn?.('stopping after the current step, and then removing the test keys');
  };
  for (const signal of STOP_SIGNALS) process.on(signal, interrupt);
  try {
    return await run(interruption.signal);
  } finally {
    for (const signal of STOP_SIGNALS) process.off(signal, interrupt);
  }
}

/** The TPM module frees no handle until it is unloaded, so after a search it may need a new process to create keys. */
function mayBeExhausted(findings: readonly DoctorFinding[]): boolean {
  const last = new Map(
    findings.filter((one) => one.kind === 'algorithm').map((one) => [one.algorithm, one.why]),
  );
  return [...last.values()].some((why) => /^C_Generate\w+: CKR_(GENERAL_ERROR|\w+_MEMORY)/.test(why ?? ''));
}

/** The child announces each key just before it generates it. */
function leastWaitAfter(finding: DoctorFinding): number {
  return finding.kind === 'trial-key' && finding.is === 'made' ? KEY_GENERATION_LIMIT_MS : 0;
}

const STOP_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

function remainingKeys(findings: readonly DoctorFinding[]): readonly TrialKey[] {
  const latest = new Map(
    findings.filter((one) => one.kind === 'trial-key').map((key) => [key.ckaId + key.label, key]),
  );
  return [...latest.values()].filter(({ is }) => is === 'made');
}

function outcomeOf(
  findings: readonly DoctorFinding[],
  exit: ChildExit,
  isHung: boolean,
  step: string,
  lastLogLine: string | undefined,
): Pick<PhaseResult, 'end' | 'detail'> {
  if (findings.some(({ kind }) => kind === 'done')) return { end: 'done', detail: undefined };
  const failed = findings.find((finding) => finding.kind === 'failed');
  if (failed !== undefined) return { end: 'failed', detail: failed.why };
  if (isHung) return { end: 'hung', detail: step };
  const how = exit.error?.message ?? exit.signal ?? `exit code ${exit.code}`;
  return { end: 'crashed', detail: `${step} (${how}${lastLogLine === undefined ? '' : `: ${lastLogLine}`})` };
}
