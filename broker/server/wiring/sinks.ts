/** Joins the log's sinks to the log, the courier and lastmile.yaml. */

import type { SinkLog } from '../../api/egress/parent/sinks/sink-log.ts';
import { Sinks } from '../../api/egress/parent/sinks/sinks.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { LastmileConfig } from '../config/config.ts';
import type { ConfigPart } from '../config/config-part.ts';
import type { CourierInForce } from '../reload/courier-in-force.ts';

/** The courier answers when a batch is on its disk: no receiver is waited for. */
const CALL_LIMIT_MS = 20_000;
/** How long the start waits for mandatory sinks, and the end for all. */
export const SINKS_LIMIT_MS = { start: 5_000, end: 1_000 } as const;

export function openSinks(config: LastmileConfig, reader: SinkLog, inForce: CourierInForce, log: Log): Sinks {
  return new Sinks(config.audit.sinks, {
    reader,
    put: async (request, body) =>
      await inForce.courier?.call('sink.put', request, { timeoutMs: CALL_LIMIT_MS, body }),
    now: Date.now,
    log,
  });
}

export function sinkChanges(sinks: Sinks): ConfigPart {
  return {
    objections: async ({ audit }) => sinks.objections(audit.sinks),
    prepare: async ({ audit }) => ({ commit: () => sinks.configure(audit.sinks) }),
  };
}
