import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';

/**
 * Runs the benchmark's child processes, such as load generators and echo servers. Each handles one request at a time
 * over structured-clone IPC, and exits when its parent disconnects.
 */

type Reply<T> =
  { readonly kind: 'done'; readonly value: T } | { readonly kind: 'failed'; readonly message: string };

export interface BenchChildOptions {
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
}

export class BenchChild<Request extends object> {
  readonly #child: ChildProcess;
  readonly #name: string;
  readonly #exited: Promise<unknown>;
  #turn: Promise<unknown> = Promise.resolve();

  constructor(program: URL, options: BenchChildOptions = {}) {
    this.#name = program.pathname.slice(program.pathname.lastIndexOf('/') + 1);
    this.#child = fork(fileURLToPath(program), [], {
      serialization: 'advanced',
      env: { PATH: process.env.PATH, TMPDIR: process.env.TMPDIR, ...options.env },
      ...(options.cwd === undefined ? {} : { cwd: options.cwd }),
    });
    this.#exited = once(this.#child, 'exit');
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  /**
   * Sends a request. The response type `T` is not checked.
   * @throws Error with the child's error message
   */
  request<T>(request: Request): Promise<T> {
    const answer = this.#turn.then(() => this.#exchange<T>(request));
    this.#turn = answer.catch(() => undefined);
    return answer;
  }

  async #exchange<T>(request: Request): Promise<T> {
    const gone = this.#exited.then(() => {
      throw new Error(`${this.#name} exited`);
    });
    const answered = once(this.#child, 'message') as Promise<[Reply<T>]>;
    this.#child.send(request);
    const [reply] = await Promise.race([answered, gone]);
    if (reply.kind === 'failed') throw new Error(`${this.#name}: ${reply.message}`);
    return reply.value;
  }

  /** Stops the child once its last request has finished. */
  async stop(): Promise<void> {
    await this.#turn;
    if (this.#child.connected) this.#child.disconnect();
    await this.#exited;
  }
}

/** Serves requests in the child. The parent sends one at a time, so responses are in order. */
export function serveParent<Request extends object>(
  answer: (request: Request) => Promise<unknown>,
  close: () => void | Promise<void>,
): void {
  const send = (reply: Reply<unknown>): void => {
    if (process.connected) process.send?.(reply);
  };
  process.on('message', (request: Request) => {
    answer(request).then(
      (value) => send({ kind: 'done', value }),
      (error: unknown) =>
        send({
          kind: 'failed',
          message: error instanceof Error ? (error.stack ?? error.message) : String(error),
        }),
    );
  });
  process.once('disconnect', () => {
    Promise.resolve(close()).then(
      () => process.exit(0),
      (error: unknown) => {
        process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
        process.exit(1);
      },
    );
  });
}
