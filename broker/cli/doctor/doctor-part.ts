/**
 * Runs one part of an examination in a process of its own, and says how that ended: nothing that a module does ends the
 * command.
 */

import {
  type ChildExit,
  type ChildUser,
  SupervisedChild,
} from '../../../hsm-adapters/processes/child-process.ts';
import type { FrameChannel } from '../../../hsm-adapters/processes/frame-channel.ts';
import { doctorFlags, entryUrl, treeRoot } from '../../../hsm-adapters/processes/isolation.ts';
import {
  type DoctorFinding,
  DoctorFrame,
  type DoctorOrder,
} from '../../../hsm-adapters/protocol/doctor-frames.ts';
import type { DoctorExamination, DoctorOptions } from '../shared/doctor-report.ts';

/** Where a module runs, and as whom. */
export interface ModulePlace {
  readonly module: string;
  readonly directory: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly user: ChildUser | undefined;
}

interface Ending {
  readonly findings: readonly DoctorFinding[];
  readonly end: DoctorExamination['end'];
  /** Why it failed, where it hung or what it crashed of; undefined when it is done. */
  readonly detail: string | undefined;
}

const STARTING = 'starting';
/** A process of ours on a busy machine: until it has said what it does, no module hangs. */
const START_LIMIT_MS = 30_000;

/** A module that fails, hangs or crashes is an ending and no error: it comes with what was found until then. */
export function carryOut(
  place: ModulePlace,
  options: Pick<DoctorOptions, 'sessions' | 'hangLimitMs'>,
  order: DoctorOrder,
): Promise<Ending> {
  const root = treeRoot();
  const pinFile = order.part === 'inventory' ? undefined : order.pin.file;
  const findings: DoctorFinding[] = [];
  return new Promise((resolve) => {
    let step = STARTING;
    let silence: NodeJS.Timeout | undefined;
    let isHung = false;
    let lastWord: string | undefined;
    const listen = (): void => {
      clearTimeout(silence);
      silence = setTimeout(
        () => {
          isHung = true;
          child.kill(new Error('the module hangs'));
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
          listen();
          channel.send(DoctorFrame.Order, 0, Buffer.from(JSON.stringify(order)));
        },
        frame: (type, _id, payload) => {
          if (type !== DoctorFrame.Finding) throw new Error(`doctor: a frame of type ${type}`);
          const finding = JSON.parse(payload.toString('utf8')) as DoctorFinding;
          if (finding.kind === 'step') step = finding.step;
          listen();
          findings.push(finding);
        },
        exited: (exit) => {
          clearTimeout(silence);
          void child
            .stop()
            .then(() => resolve({ findings, ...endingOf(findings, exit, isHung, step, lastWord) }));
        },
        // Modules talk, and nobody asked; of one that crashed, the last word may say why.
        log: (line) => {
          lastWord = line;
        },
      },
    );
    child.start();
  });
}

/**
 * An examination, and then, in another process, the removal of keys that it could make on the token alone. `left` may still
 * be there, by CKA_ID: a key is told before it is made, whatever becomes of the process.
 */
export async function examineAndRemove(
  place: ModulePlace,
  options: Pick<DoctorOptions, 'sessions' | 'hangLimitMs'>,
  order: Extract<DoctorOrder, { part: 'examination' }>,
): Promise<Ending & { readonly left: readonly string[] }> {
  const examination = await carryOut(place, options, order);
  const trials = trialKeys(examination.findings, 'made');
  if (trials.length === 0) return { ...examination, left: [] };
  const { sessions: _, measureMs: __, ...token } = order;
  const removal = await carryOut(place, options, { ...token, part: 'removal', keys: trials });
  const removed = trialKeys(removal.findings, 'removed');
  return { ...examination, left: trials.filter((ckaId) => !removed.includes(ckaId)) };
}

function trialKeys(findings: readonly DoctorFinding[], which: 'made' | 'removed'): readonly string[] {
  return findings.flatMap((finding) =>
    finding.kind === 'trial-key' && finding.is === which ? [finding.ckaId] : [],
  );
}

function endingOf(
  findings: readonly DoctorFinding[],
  exit: ChildExit,
  isHung: boolean,
  step: string,
  lastWord: string | undefined,
): Pick<Ending, 'end' | 'detail'> {
  if (findings.some(({ kind }) => kind === 'done')) return { end: 'done', detail: undefined };
  const failed = findings.find((finding) => finding.kind === 'failed');
  if (failed !== undefined) return { end: 'failed', detail: failed.why };
  if (isHung) return { end: 'hung', detail: step };
  const how = exit.error?.message ?? exit.signal ?? `exit code ${exit.code}`;
  return { end: 'crashed', detail: `${step} (${how}${lastWord === undefined ? '' : `: ${lastWord}`})` };
}
