import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import type { TokenAdapter, TokenConfig, TokenState } from '../../../hsm-adapters/adapter.ts';
import {
  type ChildHandlers,
  type ChildSpec,
  type ChildUser,
  SupervisedChild,
} from '../../../hsm-adapters/processes/child-process.ts';
import { type WorkerFailure, WorkerFrame } from '../../../hsm-adapters/protocol/worker-frames.ts';
import { createTokenAdapter } from '../../../hsm-adapters/supervisor/token-supervisor.ts';
import { FakeLedger } from '../../fakes/tokens/fake-token-worker.ts';
import type { CeremonyOrder } from './ceremony-program.ts';

/** A real PKCS#11 module, with its daemons running and its tokens initialised. */
export interface ModuleUnderTest {
  /** Two tokens if the module supports that. */
  readonly tokens: readonly TokenConfig[];
  /** The user that workers run as. Undefined if the tests do not run as root. */
  readonly user: ChildUser | undefined;
  /** Reads the token's own lockout counter, if it exposes one. */
  readonly wrongPins?: () => number;
  /** Stops the daemons and removes the module's files. */
  stop(): Promise<void>;
}

/** A token behind the real supervisor and worker, with a record of their interaction. */
export interface OpenToken {
  readonly adapter: TokenAdapter;
  readonly ledger: FakeLedger;
  readonly log: string[];
  /** The peak number of open sessions that a worker reported. */
  readonly mostSessions: () => number;
  reaches(state: TokenState): Promise<void>;
  /** Resolves with the first state other than `starting`. */
  settles(): Promise<TokenState>;
}

export function openToken(
  module: ModuleUnderTest,
  config: TokenConfig,
  ledger: FakeLedger = new FakeLedger(),
): OpenToken {
  const log: string[] = [];
  let mostSessions = 0;
  const adapter = createTokenAdapter({
    config,
    ledger,
    user: module.user,
    log: (line) => log.push(line),
    startWorker: (spec: ChildSpec, handlers: ChildHandlers) =>
      new SupervisedChild(spec, {
        started: (channel) => handlers.started(channel),
        frame: (type, id, payload) => {
          if (type === WorkerFrame.Load) mostSessions = Math.max(mostSessions, payload.readUInt32BE(0));
          handlers.frame(type, id, payload);
        },
        exited: (exit) => handlers.exited(exit),
        log: (line) => handlers.log(line),
      }),
  });
  const until = (holds: () => boolean) =>
    new Promise<void>((resolve) => {
      if (holds()) {
        resolve();
        return;
      }
      const leave = adapter.watch(() => {
        if (!holds()) return;
        leave();
        resolve();
      });
    });
  return {
    adapter,
    ledger,
    log,
    mostSessions: () => mostSessions,
    reaches: (state) => until(() => adapter.state === state),
    settles: async () => {
      await until(() => adapter.state !== 'starting');
      return adapter.state;
    },
  };
}

export const soon = () => ({ deadline: performance.now() + 30_000 });

/** Returns the operation's failure, or undefined if it succeeded. */
export async function failureOf(promise: Promise<unknown>): Promise<WorkerFailure | undefined> {
  try {
    await promise;
    return undefined;
  } catch (error) {
    return error as WorkerFailure;
  }
}

const CEREMONY = fileURLToPath(new URL('./ceremony-program.ts', import.meta.url));

/** Calls the module directly, as vendor tools do in a key ceremony. Lastmile itself never does this. */
export function holdCeremony(module: ModuleUnderTest, config: TokenConfig, order: CeremonyOrder): string {
  const { user } = module;
  const { status, stdout, stderr } = spawnSync(process.execPath, [CEREMONY], {
    cwd: config.directory,
    env: { ...config.environment },
    input: JSON.stringify({ config, user, order }),
    encoding: 'utf8',
  });
  if (status !== 0) throw new Error(`ceremony on ${config.name}: ${stderr}`);
  return stdout.trim();
}
