/** An agent over a stand-in client, for unit tests of its commands. */

import { AGENT_OPTIONS, Agent, type AgentClient } from '../../../broker/client/agent/core/agent.ts';
import { type OptionSpec, readSettings } from '../../../broker/client/agent/core/settings.ts';

/** `keys` are what the workload may use, as `watchKeys` reports them. */
export async function stubAgent(
  options: readonly OptionSpec[],
  args: string[],
  keys: object[],
  methods = {},
) {
  const { settings } = await readSettings(args, [...AGENT_OPTIONS, ...options], [], {});
  const client = {
    ...methods,
    async *watchKeys() {
      yield { keys, leftOff: 0 };
    },
  };
  const log: string[] = [];
  return {
    agent: new Agent(client as unknown as AgentClient, settings, 'test', (line) => log.push(line)),
    log,
  };
}
