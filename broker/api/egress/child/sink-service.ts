/** The egress service for audit sinks, with a separate queue and sender for each so that no sink blocks another. */

import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Egress } from '../../../common/http/proxy.ts';
import type { EgressProcessConfiguration } from '../protocol.ts';
import type { SinkConfig, SinkPut, SinkSource } from '../sink-protocol.ts';
import { DeliveryError } from './outbound/delivery-error.ts';
import type { EgressService } from './service.ts';
import { BatchQueue } from './sinks/batch-queue.ts';
import { type Exporter, openExporter } from './sinks/exporter.ts';
import { Sender } from './sinks/sender.ts';

/** Relative to the working directory. */
const QUEUES = 'sinks';

/** @throws Error in a dry run if a sink's files are unusable. Outside a dry run, only that sink fails. */
export function sinkService({ sinks, egress }: EgressProcessConfiguration, isDryRun: boolean): EgressService {
  const senders = new Map(
    sinks?.all.map((sink) => {
      const queue = new BatchQueue(join(QUEUES, sink.name), sink.queueBytes);
      return [sink.name, new Sender(sink, queue, exporterOf(sink, sinks.source, egress, isDryRun))];
    }),
  );
  return {
    methods: {
      'sink.put': ({ sink, after }: SinkPut, body) => {
        const sender = senders.get(sink);
        if (sender === undefined) throw new Error('the egress process does not know this sink');
        return sender.put(after, body);
      },
    },
    start: () => void clearRemoved(senders),
    finish: async () => void (await Promise.all([...senders.values()].map((sender) => sender.finish()))),
  };
}

function exporterOf(
  sink: SinkConfig,
  source: SinkSource,
  egress: Egress | undefined,
  isDryRun: boolean,
): Exporter {
  try {
    return openExporter(sink, source, egress);
  } catch (cause) {
    const { message } = cause as Error;
    if (isDryRun) throw new Error(`sink ${sink.name}: ${message}`, { cause });
    return () => Promise.reject(new DeliveryError(message));
  }
}

/** Clears the queues of removed sinks. Each keeps its position in case it is added again. */
async function clearRemoved(configured: ReadonlyMap<string, Sender>): Promise<void> {
  try {
    for (const name of await readdir(QUEUES))
      if (!configured.has(name)) await new BatchQueue(join(QUEUES, name), 0).clear();
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code !== 'ENOENT') process.stderr.write(`cannot clear the queue of a removed sink: ${code}\n`);
  }
}
