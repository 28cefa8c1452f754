import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable, Writable } from 'node:stream';
import { vi } from 'vitest';
import { demoTasks } from '../../../broker/cli/commands/demo/tasks.ts';
import { doctorTasks } from '../../../broker/cli/commands/doctor/tasks.ts';
import { initTasks } from '../../../broker/cli/commands/init/tasks.ts';
import { runCli } from '../../../broker/cli/program.ts';
import type { CliContext } from '../../../broker/cli/shared/context.ts';
import type { DoctorReport } from '../../../broker/cli/shared/doctor-report.ts';
import { tasks } from '../../../broker/cli/shared/local-tasks.ts';
import { fileStamp } from '../../../broker/common/fs/file-stamp.ts';
import { parseConfig } from '../../../broker/server/config/config.ts';
import { policyHash } from '../../../broker/server/policy/history.ts';
import { SvidIssuer } from '../identity/svid-files.ts';
import { FakeBroker, refusal } from '../network/fake-broker.ts';

const BROKER = 'spiffe://example.org/lastmile/broker';
const PROFILES = {
  payments: 'spiffe://example.org/ns/payments/sa/api',
  billing: 'spiffe://example.org/ns/billing/sa/invoices',
  operator: 'spiffe://example.org/human/operator',
} as const;

export interface Outcome {
  readonly code: number;
  readonly stdout: Buffer;
  readonly out: string;
  readonly err: string;
}

/** Runs the CLI in a temporary directory, with an instance whose client profiles point to a fake broker. */
export class CommandLine {
  readonly broker: FakeBroker;
  readonly cwd: string;
  /** The arguments passed to `serve`, `init` and `demo`. */
  readonly calls: unknown[] = [];
  /** The report that `doctor` returns. */
  doctorReport: DoctorReport | undefined;
  /** The last request to a method stubbed with `answers`. */
  seen: Record<string, unknown> | undefined;

  /** Starts another broker with the same identity. The caller stops it. */
  readonly startPeer: () => Promise<FakeBroker>;

  private constructor(broker: FakeBroker, cwd: string, startPeer: () => Promise<FakeBroker>) {
    this.startPeer = startPeer;
    this.broker = broker;
    this.cwd = cwd;
  }

  static async start(): Promise<CommandLine> {
    const cwd = mkdtempSync(join(tmpdir(), 'command-line-'));
    const issuer = await SvidIssuer.create();
    const startBroker = async () => FakeBroker.start(await issuer.issue(BROKER), issuer.certificate);
    const broker = await startBroker();
    const instance = join(cwd, '.lastmile');
    for (const directory of ['client', 'pki']) mkdirSync(join(instance, directory), { recursive: true });
    writeFileSync(join(instance, 'pki/ca.crt'), issuer.certificate);
    for (const [name, spiffeId] of Object.entries(PROFILES)) {
      const svid = await issuer.issue(spiffeId);
      writeFileSync(join(instance, `pki/${name}.crt`), svid.certificate);
      writeFileSync(join(instance, `pki/${name}.key`), svid.key);
      const profile = {
        target: broker.target,
        control: broker.target,
        brokerId: BROKER,
        brokerDnsName: 'lastmile.internal',
        certificate: `pki/${name}.crt`,
        key: `pki/${name}.key`,
        trustBundle: 'pki/ca.crt',
      };
      writeFileSync(join(instance, `client/${name}.json`), JSON.stringify(profile));
    }
    return new CommandLine(broker, cwd, startBroker);
  }

  /** Stubs a method with `response`, and records its requests. */
  answers(method: string, response: Record<string, unknown>): void {
    this.broker.answers.set(method, (request) => {
      this.seen = { ...request };
      return response;
    });
  }

  /** Stubs a broker that reads the instance's lastmile.yaml, needs no votes, and cannot write its policy file. */
  answersPolicy(content: Buffer | (() => Buffer)): void {
    const stored = new Map<unknown, Buffer>();
    const store = (text: Buffer) => stored.set(policyHash(text), text);
    this.broker.answers.set('GetPolicy', async (request) => {
      const file = this.path('.lastmile/lastmile.yaml');
      const { administrators, trustDomain } = parseConfig(readFileSync(file), { file });
      const files = { configStamp: await fileStamp(file), administrators, trustDomains: [trustDomain] };
      const active = typeof content === 'function' ? content() : content;
      const text = store(active).get(request.policyHash || policyHash(active));
      if (text === undefined) throw refusal('REQUEST_INVALID', 'no');
      return { policyHash: policyHash(text), content: text, files };
    });
    this.broker.answers.set('ProposePolicy', (request) => {
      store(request.content as Buffer);
      return { policyHash: policyHash(request.content as Buffer), approved: true };
    });
    this.broker.answers.set('ActivatePolicy', (request) => ({ policyHash: request.policyHash }));
    for (const method of ['ListFreezes', 'Freeze']) this.broker.answers.getOrInsert(method, () => ({}));
  }

  /** Clears the stubs and the recorded request between tests. */
  forgetWhatWas(): void {
    this.broker.answers.clear();
    this.seen = undefined;
  }

  path(name: string): string {
    return join(this.cwd, name);
  }

  async run(
    argv: readonly string[],
    options: {
      stdin?: Uint8Array;
      typed?: string;
      isTTY?: boolean;
      columns?: number;
      env?: Record<string, string>;
    } = {},
  ): Promise<Outcome> {
    const out: Buffer[] = [];
    const err: Buffer[] = [];
    const context: CliContext = {
      stdout: Object.assign(collector(out), { isTTY: options.isTTY === true, columns: options.columns }),
      stderr: collector(err),
      stdin:
        options.typed === undefined
          ? Readable.from(options.stdin === undefined ? [] : [options.stdin])
          : Object.assign(Readable.from([options.typed]), { isTTY: true }),
      env: options.env ?? {},
      cwd: this.cwd,
    };
    const fakes = {
      serve: async (config) => void this.calls.push({ serve: config }),
      init: async (given) => void this.calls.push({ init: given }),
      acceptLog: async (config, reason) => {
        this.calls.push({ acceptLog: config, reason });
        return { leafIndex: 7, finding: 'the log has 6 entries, 9 were signed', kept: '/kept' };
      },
      initProduction: async (given) => {
        this.calls.push({ initProduction: given });
        return { steps: 'the next steps\n', changed: true };
      },
      demo: async (given) => void this.calls.push({ demo: given }),
      doctor: async (given) => {
        this.calls.push({ doctor: given });
        return this.doctorReport ?? Promise.reject(new Error('no report for `doctor` was prepared'));
      },
    };
    for (const [name, fake] of Object.entries(fakes)) {
      const owner = [tasks, initTasks, demoTasks, doctorTasks].find((group) => name in group);
      vi.spyOn(owner, name).mockImplementation(fake);
    }
    const code = await runCli(context, argv);
    const stdout = Buffer.concat(out);
    return { code, stdout, out: stdout.toString(), err: Buffer.concat(err).toString() };
  }

  async stop(): Promise<void> {
    await this.broker.stop();
    rmSync(this.cwd, { recursive: true });
  }
}

function collector(pieces: Buffer[]): Writable {
  return new Writable({
    write(chunk: Buffer, _encoding, done) {
      pieces.push(Buffer.from(chunk));
      done();
    },
  });
}
