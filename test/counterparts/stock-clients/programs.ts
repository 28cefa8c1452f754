/**
 * Builds and drives one program for each stock gRPC library, at the version that Lastmile's own library uses.
 *
 * A program takes `ADDRESS[,ADDRESS…] SERVER_NAME BUNDLE CERTIFICATE KEY SERVICE_CONFIG`, and opens one channel.
 * Each input line `ID REQUEST` starts a call of Sign. It ends with the line `ID 0 RESPONSE` or `ID CODE MESSAGE`.
 * Requests and responses are in hex.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { unaryMethod } from '../../../broker/client/unary-method.ts';
import type { SignResponse__Output } from '../../../broker/proto/gen/lastmile/v1/SignResponse.ts';
import { type At, readProfile } from '../../fakes/instance/instance-clients.ts';
import { JVM_OPTIONS, maven } from '../../journeys/clients/java/maven.ts';
import { GO_LIBRARY } from '../go-program.ts';
import { stockPython } from '../python-program.ts';
import { built, must, ROOT } from '../support.ts';

const SIGN = unaryMethod<object, SignResponse__Output>('KeyUse', 'Sign');
const JAVA_LIBRARY = join(ROOT, 'deploy/clients/java/pom.xml');

const here = (file: string) => join(import.meta.dirname, file);

/** Each returns the command of its program. */
export const PROGRAMS: Readonly<Record<string, () => Promise<string[]>>> = {
  async 'grpc-go'() {
    const place = await built(
      'go-stock',
      [here('main.go'), join(GO_LIBRARY, 'go.sum')],
      async (directory) => {
        const flags = ['-trimpath', '-buildvcs=false', '-o', join(directory, 'client')];
        await must('go', ['build', ...flags, here('main.go')], { cwd: GO_LIBRARY });
      },
    );
    return [join(place, 'client')];
  },
  async 'grpc-java'() {
    const sources = [here('StockClient.java'), here('pom.xml'), JAVA_LIBRARY];
    const place = await built('java-stock', sources, async (directory) => {
      const [, version] = /<grpc\.version>(.+?)</.exec(readFileSync(JAVA_LIBRARY, 'utf8'));
      const copy = 'org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies';
      await maven(here('.'), copy, `-Dgrpc.version=${version}`, `-DoutputDirectory=${directory}`);
      await must('javac', ['-cp', `${directory}/*`, '-d', directory, here('StockClient.java')]);
    });
    return ['java', ...JVM_OPTIONS, '-cp', `${place}:${place}/*`, 'StockClient'];
  },
  grpcio: async () => [(await stockPython()).python, here('client.py')],
  'grpc-js': async () => [process.execPath, here('client.ts')],
};

/** The member that signed, or the call's gRPC status. */
export interface Outcome {
  readonly origin?: string;
  readonly code?: number;
  readonly message?: string;
}

/** A running program with the identity of the payments workload. */
export class StockProgram implements AsyncDisposable {
  readonly #child: ChildProcess;
  readonly #closed: Promise<unknown>;
  readonly #calls: ((outcome: Outcome) => void)[] = [];

  constructor([command, ...args]: readonly string[], at: At, addresses: string, serviceConfig: string) {
    const { brokerDnsName, trustBundle, certificate, key } = readProfile(at, 'payments');
    const files = [trustBundle, certificate, key].map((file) => join(at.directory, file));
    this.#child = spawn(command, [...args, addresses, brokerDnsName, ...files, serviceConfig], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    this.#closed = once(this.#child, 'close');
    createInterface({ input: this.#child.stdout }).on('line', (line) => {
      const [, id, code, rest] = /^(\d+) (\d+) (.*)$/.exec(line);
      const answer = this.#calls[Number(id)];
      if (code === '0') answer({ origin: SIGN.response.decode(Buffer.from(rest, 'hex')).log.origin });
      else answer({ code: Number(code), message: rest });
    });
  }

  sign(key: string): Promise<Outcome> {
    const request = { key, algorithm: 'ES256', message: Buffer.from('an order'), requestId: randomBytes(16) };
    const { promise, resolve } = Promise.withResolvers<Outcome>();
    const id = this.#calls.push(resolve) - 1;
    this.#child.stdin.write(`${id} ${Buffer.from(SIGN.request.encode(request)).toString('hex')}\n`);
    return Promise.race([promise, this.#closed.then(() => ({ message: 'the program exited' }))]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill();
    await this.#closed;
  }
}
