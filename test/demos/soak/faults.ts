import { readFileSync } from 'node:fs';
import type { RunningInstance } from '../../fakes/instance/instance.ts';
import { descendants, isRunning } from '../../fault/broker/harness.ts';

export type Fault = 'worker killed' | 'worker stopped' | 'gateway killed' | 'broker killed';
export const FAULTS = ['worker killed', 'worker stopped', 'gateway killed', 'broker killed'] as const;
/** One fault in this many kills the broker. That also kills its children, and a restart takes seconds. */
const BROKER_ONE_IN = 24;
/** A stopped worker resumes within this time, unless its supervisor has replaced it. */
const LONGEST_STOP_MS = 4000;

/**
 * Randomly kills and stops token workers, gateways and the broker, which it then restarts. Owns the instance while it
 * runs, and tracks the stopped processes.
 */
export class Faults {
  readonly counts = new Map<Fault, number>(FAULTS.map((fault) => [fault, 0]));
  instance: RunningInstance;
  /** The longest time from killing the broker until the new one reported that it serves. */
  longestRestartMs = 0;
  readonly #random: () => number;
  readonly #stopped = new Map<number, NodeJS.Timeout>();

  constructor(instance: RunningInstance, random: () => number) {
    this.instance = instance;
    this.#random = random;
  }

  /** Injects one fault. After killing the broker, waits until the new one serves. */
  async next(): Promise<void> {
    const draw = this.#random();
    if (draw < 1 / BROKER_ONE_IN) return this.#killBroker();
    const isGateway = draw < 0.25;
    const pid = this.#anyOf(isGateway ? 'gateway' : 'token worker');
    // Draw even if there is no process, so that the later faults of a seed do not depend on timing.
    const stopMs = draw < 0.7 ? undefined : this.#random() * LONGEST_STOP_MS;
    // The process is being restarted. A later fault will find it.
    if (pid === undefined) return;
    if (stopMs === undefined) {
      this.#signal(pid, 'SIGKILL', isGateway ? 'gateway killed' : 'worker killed');
      return;
    }
    this.#signal(pid, 'SIGSTOP', 'worker stopped');
    const goOn = setTimeout(() => this.#goOn(pid), stopMs);
    this.#stopped.set(pid, goOn);
  }

  /** Resumes every stopped process. */
  end(): void {
    for (const pid of this.#stopped.keys()) this.#goOn(pid);
  }

  async #killBroker(): Promise<void> {
    this.#count('broker killed');
    const killedAt = performance.now();
    await this.instance.end('SIGKILL');
    this.end();
    this.instance = await this.instance.serveAgain();
    this.longestRestartMs = Math.max(this.longestRestartMs, performance.now() - killedAt);
  }

  #signal(pid: number, signal: NodeJS.Signals, fault: Fault): void {
    try {
      process.kill(pid, signal);
      this.#count(fault);
    } catch (error) {
      // The process has just exited.
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
    }
  }

  #goOn(pid: number): void {
    clearTimeout(this.#stopped.get(pid));
    this.#stopped.delete(pid);
    if (isRunning(pid)) process.kill(pid, 'SIGCONT');
  }

  #count(fault: Fault): void {
    this.counts.set(fault, this.counts.get(fault)! + 1);
  }

  #anyOf(role: 'gateway' | 'token worker'): number | undefined {
    const found = descendants(this.instance.pid).filter((pid) => roleOf(pid) === role);
    return found[Math.floor(this.#random() * found.length)];
  }
}

function roleOf(pid: number): string | undefined {
  let command: string;
  try {
    command = readFileSync(`/proc/${pid}/cmdline`, 'utf8');
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ESRCH') return undefined;
    throw error;
  }
  if (command.includes('/broker/api/gateway/child/')) return 'gateway';
  return command.includes('/hsm-adapters/pkcs11/worker/') ? 'token worker' : undefined;
}
