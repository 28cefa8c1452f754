/** Shows the progress of a long command in one line of standard error, if that is a terminal. */

import { fstatSync } from 'node:fs';
import type { Writable } from 'node:stream';
import type { CliContext } from './context.ts';

const GENERATING = 'Generating a key, which takes minutes on some devices';
/** The long commands that print a plan before they work. */
const AFTER_PLAN: Readonly<Record<string, string>> = {
  'ca replace': 'Replacing the CA',
  'client sso': 'Setting up single sign-on',
  inventory: 'Waiting for the tokens',
  'workload add': 'Adding the workload',
};
/** The commands that can run long, each with its activity. Commands that never end do not belong here. */
const ACTIVITIES: Readonly<Record<string, string>> = {
  ...AFTER_PLAN,
  'audit posture': 'Checking the deployment',
  'audit reconcile': 'Reconciling',
  'ca renew': 'Renewing certificates',
  'cluster final-log': 'Reading the audit log',
  'config reload': 'Waiting for the broker',
  init: 'Setting up',
  restore: 'Restoring the backup',
  'tokens move': 'Rotating keys',
  'audit grants': 'Reading policy changes',
  'audit access-review': 'Reviewing access',
  'policy blast-radius': 'Reviewing access',
  'audit bundle': 'Building the bundle',
  'audit find': 'Searching the audit log',
  'audit copy': 'Copying the audit log',
  'audit fsck': 'Checking the files of the audit log',
  'audit impact': 'Assessing the impact',
  'audit mine': 'Fetching entries',
  'audit query': 'Querying the audit log',
  'audit reindex': 'Rebuilding the index',
  'audit relint': 'Linting certificates',
  'audit report': 'Writing the report',
  'audit restore': 'Restoring entries',
  'audit verify': 'Verifying',
  'backup create': 'Creating the backup',
  'backup verify': 'Verifying the backup',
  doctor: 'Testing',
  'incident report': 'Writing the report',
  'audit rotate-key': GENERATING,
  'keys create': GENERATING,
  'keys pool fill': 'Generating keys',
  'keys prepare': GENERATING,
  'keys rotate': GENERATING,
  'keys import': 'Waiting for the token',
  'keys rotation resume': 'Running the due steps',
  'keys dossier': 'Compiling the dossier',
  'keys unused': 'Searching the audit log',
  'policy simulate': 'Replaying requests',
  'policy suggest': 'Reading requests',
  're-encrypt': 'Re-encrypting',
};
const QUIET_MS = 500;
const REDRAW_MS = 100;
const SPINNER = '|/-\\';
const CLEAR_LINE = '\r\x1b[K';

export class ProgressLine {
  readonly #context: CliContext;
  #activity: string | undefined;
  #detail = '';
  #startedAt = 0;
  #drawAt = 0;
  #frame = 0;
  #draw: ((text: string) => void) | undefined;
  #isShown = false;
  /** True while other output has not ended its line, as a prompt that waits for its answer. */
  #isLineTaken = false;
  #undo = new DisposableStack();

  constructor(context: CliContext) {
    this.#context = context;
  }

  /** Does nothing unless `command`, such as `audit verify`, can run long and standard error is a terminal. */
  start(command: string): void {
    const { stdout, stderr, env } = this.#context;
    if (!Object.hasOwn(ACTIVITIES, command) || stderr.isTTY !== true || env.TERM === 'dumb') return;
    this.#activity = ACTIVITIES[command];
    this.#startedAt = Date.now();
    this.#drawAt = this.#startedAt + QUIET_MS;
    this.#draw = stderr.write.bind(stderr);
    this.#beforeWrite(stderr, this.#makeRoom);
    if (stdout.isTTY === true && Object.hasOwn(AFTER_PLAN, command)) {
      this.#beforeWrite(stdout, this.#makeRoom);
    } else if (!isFile(stdout)) {
      // The result is on the screen from now on, perhaps through a pager.
      this.#beforeWrite(stdout, () => this.stop());
    }
    this.#undo.adopt(setInterval(() => this.update(this.#detail), REDRAW_MS).unref(), clearInterval);
  }

  /** Also redraws, because synchronous work keeps the timer from firing. `detail` must not contain users' text. */
  readonly update = (detail: string): void => {
    this.#detail = detail;
    const now = Date.now();
    if (this.#activity === undefined || this.#isLineTaken || now < this.#drawAt) return;
    this.#drawAt = now + REDRAW_MS;
    const seconds = Math.floor((now - this.#startedAt) / 1000);
    const line = `${SPINNER[this.#frame++ % SPINNER.length]} ${this.#activity}${detail && `: ${detail}`} (${seconds} s)`;
    // A line that wraps could not be cleared.
    this.#draw?.(CLEAR_LINE + line.slice(0, (this.#context.stderr.columns || 80) - 1));
    this.#isShown = true;
  };

  stop(): void {
    this.#clear();
    this.#activity = undefined;
    this.#undo.dispose();
  }

  readonly #makeRoom = (output: unknown): void => {
    this.#clear();
    const text = String(output);
    if (text !== '') this.#isLineTaken = !text.endsWith('\n');
  };

  #clear(): void {
    if (this.#isShown) this.#draw?.(CLEAR_LINE);
    this.#isShown = false;
  }

  #beforeWrite(stream: Writable, run: (output: unknown) => void): void {
    const { write } = stream;
    stream.write = (...args: unknown[]) => {
      run(args[0]);
      return Reflect.apply(write, stream, args);
    };
    this.#undo.defer(() => {
      stream.write = write;
    });
  }
}

function isFile(stream: Writable): boolean {
  return 'fd' in stream && typeof stream.fd === 'number' && fstatSync(stream.fd).isFile();
}

export function positionText(leaf: number, logSize: number): string {
  return `entry ${grouped(leaf)}${logSize > 0 ? ` of ${grouped(logSize)}` : ''}`;
}

/** The first call of `toLocaleString` loads locale data, which takes a fifth of a short query's time. */
function grouped(count: number): string {
  return String(count).replace(/\B(?=(\d{3})+$)/g, ',');
}
