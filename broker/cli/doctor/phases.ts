/** Runs each `lastmile doctor` phase in a child process, so that a module's crash or hang cannot stop the command. */

import {
  type ChildExit,
  type ChildUser,
  SupervisedChild,
} from '../../../hsm-adapters/processes/child-process.ts';
import type { FrameChannel } from '../../../hsm-adapters/processes/frame-channel.ts';
import { doctorFlags, entryUrl, treeRoot } from '../../../hsm-adapters/processes/isolation.ts';
import {
  type DoctorCommand,
  type DoctorFinding,
  DoctorFrame,
} from '../../../hsm-adapters/protocol/doctor-frames.ts';
import type { DoctorExamination, DoctorOptions } from '../shared/doctor-report.ts';

export interface ModuleLaunchOptions {
  readonly module: string;
  readonly directory: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly user: ChildUser | undefined;
}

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
  options: Pick<DoctorOptions, 'sessions' | 'hangLimitMs'>,
  order: DoctorCommand,
  interrupted?: AbortSignal,
): Promise<PhaseResult> {
  const root = treeRoot();
  const pinFile = order.part === 'inventory' ? undefined : order.pin.file;
  const findings: DoctorFinding[] = [];
  return new Promise((resolve) => {
    let step = STARTING;
    let hangTimer: NodeJS.Timeout | undefined;
    let isHung = false;
    let lastLogLine: string | undefined;
    const resetHangTimer = (): void => {
      clearTimeout(hangTimer);
      hangTimer = setTimeout(
        () => {
          isHung = true;
          child.kill(new Error('the module is not responding'));
        },
        Math.max(options.hangLimitMs, step === STARTING ? START_LIMIT_MS : 0),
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
          resetHangTimer();
          findings.push(finding);
        },
        exited: (exit) => {
          clearTimeout(hangTimer);
          void child
            .stop()
            .then(() => resolve({ findings, ...outcomeOf(findings, exit, isHung, step, lastLogLine) }));
        },
        // Discard the module's own output except for the last line, which may explain a crash.
        log: (line) => {
          lastLogLine = line;
        },
      },
    );
    interrupted?.addEventListener('abort', () => child.channel?.send(DoctorFrame.Stop, 0, Buffer.alloc(0)));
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
  options: Pick<DoctorOptions, 'sessions' | 'hangLimitMs'>,
  order: Extract<DoctorCommand, { part: 'examination' }>,
): Promise<PhaseResult & { readonly left: readonly string[] }> {
  // A signal ends the examination, but not the removal.
  const interruption = new AbortController();
  const interrupt = (): void => interruption.abort();
  for (const signal of STOP_SIGNALS) process.on(signal, interrupt);
  try {
    const result = await runDoctorPhase(place, options, order, interruption.signal);
    const examination: PhaseResult = interruption.signal.aborted
      ? { ...result, end: 'failed', detail: 'interrupted' }
      : result;
    const trials = remainingKeys(examination.findings);
    if (trials.length === 0) return { ...examination, left: [] };
    const { sessions: _, measureMs: __, ...token } = order;
    const removal = await runDoctorPhase(place, options, { ...token, part: 'removal', keys: trials });
    return { ...examination, left: remainingKeys([...examination.findings, ...removal.findings]) };
  } finally {
    for (const signal of STOP_SIGNALS) process.off(signal, interrupt);
  }
}

const STOP_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

function remainingKeys(findings: readonly DoctorFinding[]): readonly string[] {
  const removed = new Set(trialKeys(findings, 'removed'));
  return trialKeys(findings, 'made').filter((ckaId) => !removed.has(ckaId));
}

function trialKeys(findings: readonly DoctorFinding[], which: 'made' | 'removed'): readonly string[] {
  return findings.flatMap((finding) =>
    finding.kind === 'trial-key' && finding.is === which ? [finding.ckaId] : [],
  );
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
