/**
 * Talks to a driver: a small program that calls one client library as a service would.
 *
 * A driver reads one JSON request from each line of its input, runs the requests concurrently, and writes one line for
 * each: `{ id, result }` or `{ id, error: { reason, performed, message, metadata, retryAfterMs } }`. Bytes are hex. At the
 * end of its input it closes its clients and returns from `main`, so a thread or socket that a library leaves shows as a hang.
 *
 * Every request has `id`, `op` and `client`, a name for the connection. Key operations also have `key`, and may have
 * `deadlineMs`, `version`, `algorithm`, `context` and `waitForApproval`. Those that take or return a ciphertext may have
 * `associatedData` and `encryptionContext`.
 *
 * | op | Request | Result |
 * | --- | --- | --- |
 * | connect | instance and profile, or inline, a profile as an object; defaultDeadlineMs; allowAesEnvelopeV3; refuseAesEnvelopeV3; workloadApi, an address for the language's SPIFFE library | |
 * | close | | |
 * | sign | message or digest; der | signature, version, leafIndex |
 * | verify | message or digest; signature, der | valid, version |
 * | signJwt | claims, or claimsSource, the bytes of an expression for TypeScript and Python and of JSON for Go and Java; lifetimeSeconds | jwt, version |
 * | encrypt | plaintext | ciphertext, version |
 * | decrypt | ciphertext | plaintext, version |
 * | reEncrypt | ciphertext | ciphertext, version |
 * | generateDataKey | length | plaintext, wrapped, version |
 * | mac | message | mac, version |
 * | verifyMac | message, mac | valid, version |
 * | getPublicKey | all | pem, version |
 * | seal | plaintext | sealed, version |
 * | open | sealed | plaintext, version |
 * | rewrap | sealed | sealed, version |
 * | getKeySet | | jwks, as JSON text |
 * | verifyJwt | jwt, with ES256 and the audience `bank` | claims, verified by the language's JWT library with the key set |
 * | call | method, which is SignCertificate; request, in protobuf | response, in protobuf, from the generic entry point |
 * | tinkEncrypt | plaintext, associatedData | ciphertext, from Tink's KMS envelope AEAD with an AES256_GCM data key |
 * | tinkDecrypt | ciphertext, associatedData | plaintext |
 * | signInForks | message, children | signatures, one from each forked child. Only for Python |
 */

import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';

/** The variables are added to the test's own. */
export interface DriverCommand {
  readonly command: readonly string[];
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
}

type Fields = ReturnType<typeof JSON.parse>;

/** Below the broker's `max_deadline`. It only ends a call that hangs. */
const DEADLINE_MS = 28_000;

export const hex = (data: string | Uint8Array): string => Buffer.from(data).toString('hex');

export class Driver {
  stderr = '';
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #closed: Promise<unknown[]>;
  readonly #waiting = new Map<number, (response: Fields) => void>();
  #lastId = 0;

  constructor({ command: [program = '', ...args], cwd, env }: DriverCommand) {
    this.#child = spawn(program, args, { cwd, env: { ...process.env, ...env } });
    this.#closed = once(this.#child, 'close');
    this.#child.stderr.on('data', (text) => {
      this.stderr += text;
    });
    createInterface(this.#child.stdout).on('line', (line) => {
      const { id, ...response } = JSON.parse(line);
      const answer = this.#waiting.get(id);
      if (answer === undefined) throw new Error(`the driver answered the unknown request ${id}`);
      answer(response);
      this.#waiting.delete(id);
    });
  }

  send(request: Fields): Promise<Fields> {
    const id = ++this.#lastId;
    const answered = new Promise((resolve) => this.#waiting.set(id, resolve));
    this.#child.stdin.write(`${JSON.stringify({ id, ...request })}\n`);
    const crashed = this.#closed.then(([code]) => {
      throw new Error(`the driver exited with ${code}:\n${this.stderr}`);
    });
    return Promise.race([answered, crashed]);
  }

  async connect(options: Fields): Promise<Client> {
    const client = new Client(this, `client-${++this.#lastId}`);
    await client.call('connect', options);
    return client;
  }

  /** Ends the driver's input, and returns its exit code. */
  async end(): Promise<unknown> {
    this.#child.stdin.end();
    return (await this.#closed)[0];
  }

  kill(): void {
    this.#child.kill('SIGKILL');
  }
}

export class Client {
  readonly #driver: Driver;
  readonly #name: string;

  constructor(driver: Driver, name: string) {
    this.#driver = driver;
    this.#name = name;
  }

  attempt(op: string, fields: Fields = {}): Promise<Fields> {
    return this.#driver.send({ op, client: this.#name, deadlineMs: DEADLINE_MS, ...fields });
  }

  /** Returns the result of a request that must succeed. */
  async call(op: string, fields: Fields = {}): Promise<Fields> {
    const { result, error } = await this.attempt(op, fields);
    if (error !== undefined) throw new Error(`${op}: ${JSON.stringify(error)}`);
    return result;
  }

  /** Returns the error of a request that must fail. */
  async refusal(op: string, fields: Fields = {}): Promise<Fields> {
    const { result, error } = await this.attempt(op, fields);
    if (error === undefined) throw new Error(`${op} was not refused: ${JSON.stringify(result)}`);
    return error;
  }
}
