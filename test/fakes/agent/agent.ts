/** Runs `lastmile-agent` for tests: as a process, on a guide's PATH, or one service inside the test's process. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { AGENT_OPTIONS, Agent, type AgentClient } from '../../../broker/client/agent/core/agent.ts';
import type { Service } from '../../../broker/client/agent/core/service.ts';
import { readSettings } from '../../../broker/client/agent/core/settings.ts';
import { SOCKET_OPTIONS, serve } from '../../../broker/client/agent/core/sockets.ts';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { builtAgentFolder } from '../runner/test-build.ts';

const BUILT = builtAgentFolder();

/** The bundled agent in integration tests, and otherwise its sources. */
export const AGENT: string = BUILT
  ? join(BUILT, 'lastmile-agent')
  : fileURLToPath(new URL('../../../broker/client/agent/main.ts', import.meta.url));

/** A PATH with `lastmile-agent` and the given folders. */
export function pathWithAgent(...folders: string[]): string {
  const bin = fileURLToPath(new URL('./bin', import.meta.url));
  return [...(BUILT ? [BUILT] : []), bin, ...folders, process.env['PATH']].join(delimiter);
}

/** Starts services as a process, for example `['pkcs11', '--instance', directory, '--as', 'payments']`. */
export async function startAgent(args: readonly string[], program = [process.execPath, AGENT]) {
  const folder = mkdtempSync(join(tmpdir(), 'lastmile-agent-'));
  const child = spawn(program[0]!, [...program.slice(1), ...args, '--socket-dir', folder]);
  let [out, log] = ['', ''];
  child.stdout.on('data', (chunk) => (out += chunk));
  const ended = once(child, 'close').then(([code]) => {
    rmSync(folder, { recursive: true, force: true });
    return code as number | null;
  });
  await new Promise((resolve, reject) => {
    child.stderr.on('data', (chunk) => {
      log += chunk;
      // The variables are written first, but to another pipe: let the event loop poll once more.
      if (log.includes('listening on')) setImmediate(() => setImmediate(resolve));
    });
    ended.then((code) => reject(new Error(`lastmile-agent exited with ${code}:\n${log}`)));
  });
  return {
    pid: child.pid!,
    socket: join(folder, `${args[0]}.sock`),
    /** The variables that it printed. */
    env: Object.fromEntries(
      [...out.matchAll(/^export (\w+)=(?:'(.*)'|"\$\(cat '(.*)'\)")$/gm)].map(([, name, value, file]) => [
        name!,
        value ?? readFileSync(file!, 'utf8').trim(),
      ]),
    ),
    printed: () => out,
    log: () => log,
    stop: () => {
      child.kill();
      return ended;
    },
  };
}

/** Serves one service in this process, over a real client or a stand-in with the methods that the service calls. */
export async function serveHere(
  service: Service,
  client: Partial<LastmileClient>,
  args: readonly string[] = [],
) {
  const options = [...AGENT_OPTIONS, ...SOCKET_OPTIONS, ...service.options];
  const { settings } = await readSettings(args, options, [], {});
  const log: string[] = [];
  const folder = mkdtempSync(join(tmpdir(), 'lastmile-agent-'));
  const socket = join(folder, `${service.name}.sock`);
  const agent = new Agent(client as AgentClient, settings, 'test', (line) => log.push(line));
  const running = await serve(service, agent, socket);
  const stop = (): void => {
    running.stop();
    rmSync(folder, { recursive: true, force: true });
  };
  return { socket, variables: running.variables, log, stop, [Symbol.dispose]: stop };
}
