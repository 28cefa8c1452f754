/** Sends calls through the agent of an enclosing `exec`, whose identity, context and wait then apply. */

import { credentials, type ServiceError } from '@grpc/grpc-js';
import { CONTEXT_FIELDS } from '../../../base/context-limits.ts';
import type { Transport } from '../../transport/transport.ts';
import { BoundedClient } from '../../workload-api/bounded-client.ts';
import { Agent, AgentClient, log } from '../core/agent.ts';
import { type Settings, UsageError } from '../core/settings.ts';

/** A call has no deadline, because it may wait for approval. Pings detect an agent that has stopped meanwhile. */
const KEEPALIVE = { 'grpc.keepalive_time_ms': 10_000, 'grpc.keepalive_timeout_ms': 10_000 } as const;

export function runningAgentTarget(): string | undefined {
  return /^unix:.+/s.exec(process.env['LASTMILE_GRPC_TARGET'] ?? '')?.[0];
}

/** Returns undefined if the command must connect to the broker itself. @throws UsageError if it cannot */
export function runningAgent(settings: Settings): Agent | undefined {
  const target = runningAgentTarget();
  if (target === undefined) {
    if (settings.text('target') !== undefined) return undefined;
    throw new UsageError(
      'no broker is configured: run this under `lastmile-agent exec` (with grpc in any --only), or set LASTMILE_AS or LASTMILE_AGENT_CONFIG',
    );
  }
  if (['target', ...CONTEXT_FIELDS].some((name) => settings.text(name)))
    log(
      "openpgp: using the running agent's identity and context; to use your own, unset LASTMILE_GRPC_TARGET",
    );
  const connectLimitMs = Math.max(1000, settings.durationMs('timeout'));
  const channel = new BoundedClient(target, credentials.createInsecure(), connectLimitMs, KEEPALIVE);
  const reasonOf = ({ metadata, details }: ServiceError): string =>
    metadata.get('grpc-status-details-bin').length > 0
      ? details
      : `the agent at ${target} does not respond: start it, or unset LASTMILE_GRPC_TARGET`;
  const unary: Transport['unary'] = (method, request, { requestId }) =>
    new Promise((resolve, reject) => {
      channel.makeUnaryRequest(
        method.path,
        method.request.encode,
        method.response.decode,
        { ...request, requestId },
        (error, response) => (error ? reject(new Error(reasonOf(error))) : resolve(response!)),
      );
    });
  return new Agent(new AgentClient({ unary } as Transport), settings, 'openpgp');
}
