/** The process behind a broker of instance.ts: a new, cold one, or a warm one from the run's pool. */

import { spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { readFileSync, watch } from 'node:fs';
import { connect } from 'node:net';
import { type Loan, type LoanRequest, messagesOn, poolSocket } from './warm-pool.ts';

export interface BrokerProcess {
  readonly pid: () => number;
  /** Stdout and stderr so far. */
  readonly output: () => string;
  /** Emits `output` when that has grown. */
  readonly events: EventEmitter;
  readonly kill: (signal: NodeJS.Signals) => void;
  /** Resolves to the exit code once the output is complete. */
  readonly ended: Promise<number | null>;
}

export function coldProcess(
  [command = '', ...args]: readonly string[],
  inherited: readonly ('ignore' | number)[] = [],
): BrokerProcess {
  const child = spawn(command, args, { stdio: ['ignore', 'pipe', 'pipe', ...inherited] });
  const events = new EventEmitter();
  const chunks: Buffer[] = [];
  for (const stream of [child.stdout, child.stderr]) {
    stream?.on('data', (chunk: Buffer) => {
      chunks.push(chunk);
      events.emit('output');
    });
  }
  return {
    pid: () => child.pid ?? 0,
    output: () => Buffer.concat(chunks).toString('utf8'),
    events,
    kill: (signal) => void child.kill(signal),
    ended: once(child, 'close').then(([code]) => code),
  };
}

/** The process is reused only if the test did nothing to it but send one SIGTERM, and never called `pid`. */
export async function warmProcess(
  poolDirectory: string,
  request: LoanRequest,
): Promise<BrokerProcess & Pick<Loan, 'hostId'>> {
  const pool = messagesOn(connect(poolSocket(poolDirectory)));
  pool.send(request);
  const loan = await pool.receive<Loan>();
  if (loan === undefined) throw new Error('the pool of warm processes does not answer');
  const events = new EventEmitter();
  const watcher = watch(loan.log, () => events.emit('output'));
  const uses: string[] = [];
  let finalOutput: string | undefined;
  const output = (): string => finalOutput ?? readFileSync(loan.log, 'utf8');
  const ended = pool.receive<number | null>().then(async (code) => {
    finalOutput = output();
    watcher.close();
    events.emit('output');
    pool.send(uses.join() === 'SIGTERM');
    await pool.receive();
    return code ?? null;
  });
  return {
    hostId: loan.hostId,
    pid() {
      uses.push('pid');
      return loan.hostId;
    },
    output,
    events,
    kill(signal) {
      if (finalOutput !== undefined) return;
      uses.push(signal);
      try {
        process.kill(loan.hostId, signal);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
      }
    },
    ended,
  };
}
