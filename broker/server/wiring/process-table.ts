/** Lists the broker's processes for `status`. */

import { readFileSync } from 'node:fs';
import type { Gateway } from '../../api/gateway/parent/gateway-supervisor.ts';
import { isOutOfDescriptors } from '../../common/descriptors.ts';
import type { BrokerComponents } from './parts.ts';

export function processTable(parts: BrokerComponents, gateways: ReturnType<Gateway['processes']>) {
  return [
    processStatus('broker', process.pid, process.getuid?.() ?? 0, 'running', 0),
    ...gateways.map(({ name, pid, uid, isListening, restarts }) =>
      processStatus(name, pid, uid, isListening ? 'listening' : 'starting', restarts),
    ),
    ...parts.tokens.all.map((token) =>
      processStatus(
        `token worker ${token.name}`,
        token.worker?.pid,
        token.worker?.uid ?? 0,
        token.state,
        token.restarts ?? 0,
      ),
    ),
    ...optionalProcess('courier', parts.pagesAndEgress.egress?.status()),
    ...optionalProcess('verifier', parts.issuers.verifier.status),
    ...Object.entries(parts.issuers.hardware.verifiers).flatMap(([name, { status }]) =>
      optionalProcess(`${name}-verifier`, status),
    ),
    ...optionalProcess('statement-verifier', parts.issuers.statements.verifier.status),
    ...parts.tls
      .processes()
      .map(({ name, child }) => processStatus(name, child.pid, child.uid, child.state, child.restarts)),
  ];
}

function processStatus(role: string, pid: number | undefined, uid: number, state: string, restarts: number) {
  return { role, pid: pid ?? 0, uid, state, restarts, residentBytes: residentBytes(pid) };
}

function optionalProcess(role: string, status: BrokerComponents['issuers']['verifier']['status']) {
  if (status === undefined) return [];
  const { pid, uid, restarts, isReady } = status;
  return [processStatus(role, pid, uid, isReady ? 'ready' : 'starting', restarts)];
}

function residentBytes(pid: number | undefined): number {
  if (pid === undefined) return 0;
  try {
    return Number(/^VmRSS:\s+(\d+) kB/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0) * 1024;
  } catch (error) {
    // `status` must still answer, because it reports that shortage.
    if (isOutOfDescriptors(error)) return 0;
    // The process has just exited, or this system has no /proc.
    if (
      (error as NodeJS.ErrnoException).code === 'ENOENT' ||
      (error as NodeJS.ErrnoException).code === 'ESRCH'
    )
      return 0;
    throw error;
  }
}
