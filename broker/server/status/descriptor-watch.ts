/** Notices when the broker process, its host or a token worker runs out of file descriptors. */

import { LastingShortage, type Shortage } from '../../common/alarms/lasting-shortage.ts';
import {
  type DescriptorUse,
  descriptorUseOf,
  descriptorUseOfHost,
  isOutOfDescriptors,
} from '../../common/descriptors.ts';
import type { Log } from '../../common/telemetry/log.ts';

/** Starting one child process takes about this many at once. */
const MIN_FREE = 12;
/** All of the host's processes compete for these. */
const MIN_FREE_ON_HOST = 256;

export type DescriptorShortage = Shortage<'process' | 'host'>;

interface Sources {
  readonly log: Log;
  /** Their own alarms say what fails, so they get only a line in the log. */
  readonly workers: () => readonly { readonly name: string; readonly pid: number | undefined }[];
  readonly useOf?: (pid: number) => DescriptorUse;
  readonly useOfHost?: () => DescriptorUse;
}

export class DescriptorWatch {
  readonly #sources: Required<Sources>;
  readonly #own: LastingShortage<DescriptorShortage['of']>;
  readonly #ofWorkers = new Map<string, LastingShortage<'process'>>();

  constructor(sources: Sources) {
    this.#sources = { useOf: descriptorUseOf, useOfHost: descriptorUseOfHost, ...sources };
    this.#own = new LastingShortage((shortage) => {
      if (shortage === undefined) sources.log('info', 'the broker has file descriptors again');
      else sources.log('error', describeOwnShortage(shortage));
    });
  }

  get shortage(): DescriptorShortage | undefined {
    return this.#own.current;
  }

  /** Call every `SAMPLE_MS`. */
  sample(): void {
    this.#own.sample(this.#ownShortage());
    for (const { name, pid } of this.#sources.workers()) {
      const lasting = this.#ofWorkers.getOrInsertComputed(name, () => this.#watchWorker(name));
      lasting.sample(pid === undefined ? undefined : this.#workerShortage(pid));
    }
  }

  #ownShortage(): DescriptorShortage | undefined {
    try {
      const own = this.#sources.useOf(process.pid);
      if (own.free < MIN_FREE) return { of: 'process', limit: own.limit };
      this.#own.noteLimit('process', own.limit);
      const host = this.#sources.useOfHost();
      if (host.free < MIN_FREE_ON_HOST) return { of: 'host', limit: host.limit };
      this.#own.noteLimit('host', host.limit);
      return undefined;
    } catch (error) {
      // Any other error means that this system hides /proc, or has none.
      if (!isOutOfDescriptors(error)) return undefined;
      return {
        of: (error as NodeJS.ErrnoException).code === 'ENFILE' ? 'host' : 'process',
        limit: undefined,
      };
    }
  }

  #workerShortage(pid: number): Shortage<'process'> | undefined {
    try {
      const { free, limit } = this.#sources.useOf(pid);
      return free < MIN_FREE ? { of: 'process', limit } : undefined;
    } catch {
      // The worker has just exited, or the broker itself has no descriptor.
      return undefined;
    }
  }

  #watchWorker(name: string): LastingShortage<'process'> {
    const { log } = this.#sources;
    return new LastingShortage((shortage) => {
      if (shortage === undefined) log('info', `${name} has file descriptors again`);
      else log('error', `${name} ${describeLack(shortage)}`);
    });
  }
}

export function describeOwnShortage(shortage: DescriptorShortage): string {
  return `${shortage.of === 'host' ? 'the host' : 'the broker process'} ${describeLack(shortage)}`;
}

function describeLack({ limit }: Shortage): string {
  const why = limit === undefined ? '' : ` (its limit is ${limit} open files)`;
  return `has run out of file descriptors${why}`;
}
