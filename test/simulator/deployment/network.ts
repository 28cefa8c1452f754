/** Carries the calls of workloads and of the real command line to the simulated brokers. */

import type { X509Certificate } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { METHODS } from '../../../broker/base/methods.ts';
import { runCli } from '../../../broker/cli/program.ts';
import { ControlClient } from '../../../broker/client/control-client.ts';
import { fromStatus, LastmileError } from '../../../broker/client/transport/errors.ts';
import type { ConnectOptions, UnaryMethod } from '../../../broker/client/transport/transport.ts';
import { unaryMethod } from '../../../broker/client/unary-method.ts';
import { codec } from '../../../broker/proto/codec.ts';
import type { CommandResult, Outcome } from '../model/outcome.ts';
import type { Deployment } from './deployment.ts';
import type { Host } from './host.ts';
import { idOf } from './policy.ts';

const DEADLINE_MS = 5000;
const STATUS = codec('google.rpc.Status');

export class Network {
  /** The RPCs that have succeeded, such as `Admin.Freeze`. */
  readonly succeeded = new Set<string>();
  /** The messages of INTERNAL errors, which no situation excuses. */
  readonly internalErrors: string[] = [];
  readonly #deployment: Deployment;

  constructor(deployment: Deployment) {
    this.#deployment = deployment;
    mkdirSync(join(deployment.directory, 'client'));
  }

  /** Makes one call, as a stock gRPC client would. `from` is the caller's address, if it is not the usual one. */
  async call(
    host: Host,
    caller: string | X509Certificate,
    rpc: string,
    request: object,
    from?: string,
  ): Promise<Outcome> {
    const [service, name] = rpc.split('.');
    const method = unaryMethod(service, name);
    const trace = (result: string) =>
      this.#deployment.trace(
        `  ${caller.subjectAltName ?? caller} at ${host.name}: ${rpc} ${request.key ?? ''}: ${result}`,
      );
    try {
      const response = await this.#send(host.address, caller, method, request, DEADLINE_MS, from);
      trace(`ok ${response.version ?? ''}`);
      return { response };
    } catch (error) {
      if (!(error instanceof LastmileError)) throw error;
      const { reason, message, performed, metadata } = error;
      trace(message);
      return { refusal: { reason, message, performed, metadata } };
    }
  }

  /** Runs `lastmile ARGS --json` with a client profile that names `host` first. */
  async command(host: Host, person: string, args: readonly string[]): Promise<CommandResult> {
    const { directory, hosts } = this.#deployment;
    const controls = [host, ...hosts.filter((other) => other !== host)].map(({ address }) => address);
    const identity = { certificate: `${person}.pem`, key: `${person}.key`, trustBundle: 'bundle.pem' };
    const profile = { control: host.address, controls, brokerId: idOf('lastmile'), ...identity };
    writeFileSync(join(directory, 'client', `${person}.json`), JSON.stringify(profile));
    const context = {
      stdout: new PassThrough(),
      stderr: new PassThrough(),
      stdin: Readable.from([]),
      env: { LASTMILE_INSTANCE: directory, LASTMILE_AS: person },
      cwd: directory,
      connectControl: async (options) => this.#controlClient(options),
    };
    const output = Promise.all([text(context.stdout), text(context.stderr)]);
    const code = await runCli(context, [...args, '--json']);
    context.stdout.end();
    context.stderr.end();
    const [out, err] = await output;
    const printed = `${out}${err}`.replace(/\s+/g, ' ');
    this.#deployment.trace(
      `  ${person} at ${host.name}: lastmile ${args.join(' ')}: exit ${code} ${printed}`,
    );
    const { error: refusal, cluster } = parsed(err) ?? {};
    const isUnsent = Boolean(cluster?.unsent);
    const isUnconfirmed = cluster?.unconfirmed.length > 0;
    return { line: args.join(' '), code, printed, answer: parsed(out), refusal, isUnsent, isUnconfirmed };
  }

  #controlClient({ target, svid, deadlineMs }: ConnectOptions): ControlClient {
    const caller = basename(svid.certificateFile, '.pem');
    return new ControlClient({
      unary: (method, request, options) =>
        this.#send(target, caller, method, request, options.deadlineMs ?? deadlineMs),
      close: () => undefined,
      svid: { spiffeId: idOf(caller) },
    });
  }

  async #send(
    address: string,
    caller: string | X509Certificate,
    method: UnaryMethod<object, object>,
    request: object,
    deadlineMs: number,
    from?: string,
  ) {
    const broker = this.#deployment.hosts.find((host) => host.address === address)?.broker;
    if (broker === undefined) {
      throw new LastmileError('BROKER_UNREACHABLE', `nothing listens at ${address}`, {
        code: 'UNAVAILABLE',
        performed: 'no',
      });
    }
    const { number, service, name } = METHODS.find(({ path }) => path === method.path);
    const { response, status } = await broker.handle(
      typeof caller === 'string' ? idOf(caller) : caller,
      number,
      method.request.encode(request),
      deadlineMs,
      from,
    );
    if (status !== undefined) {
      const error = fromStatus(STATUS.decode(Buffer.from(status)));
      if (error.reason === 'INTERNAL') this.internalErrors.push(`${service}.${name}: ${error.message}`);
      throw error;
    }
    if (response === undefined) {
      throw new LastmileError('CONNECTION_LOST', 'no response arrived', {
        code: 'UNAVAILABLE',
        performed: 'unknown',
      });
    }
    this.succeeded.add(`${service}.${name}`);
    return method.response.decode(Buffer.from(response));
  }
}

function parsed(json: string) {
  try {
    return JSON.parse(json);
  } catch {
    return undefined;
  }
}
