/** Defines the input of a console view, and how a view shows a failure. */

import type { LogQueries } from '../../audit/query/queries.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import type { ClosedPeriod } from '../../evidence/document/activity.ts';
import { code, notice, paragraph } from '../../evidence/document/builders.ts';
import type { Block, Document } from '../../evidence/document/document.ts';
import { messageText } from '../../evidence/document/message.ts';
import type { Upload } from './upload.ts';

export type ReadClient = Pick<ControlClient, 'admin' | 'audit' | 'approvals'>;

export interface ViewRequest {
  /** Refuses every method that is not listed in read-only.ts. */
  readonly client: ReadClient;
  readonly log: LogQueries;
  /** From `period=7d`, or `since` and `until`. Defaults to the last 24 hours. */
  readonly period: ClosedPeriod;
  readonly params: URLSearchParams;
  /** The file that the parameter `upload` names, if the console still has it. */
  readonly upload?: Upload | undefined;
}

/** A view may throw a `CliError` or `LastmileError`. The page then shows its message and hint. */
export type View = (request: ViewRequest) => Promise<Document>;

/** Returns a notice instead of a panel's content if the user's role lacks a method that the panel needs. */
export async function panel(blocks: () => Promise<readonly Block[]>): Promise<readonly Block[]> {
  try {
    return await blocks();
  } catch (error) {
    if (!(error instanceof LastmileError) || error.reason !== 'POLICY_DENIED') throw error;
    return [
      notice('warning', ['Not available to your role: ', messageText(error.message)]),
      ...additionBlocks(error),
    ];
  }
}

function additionBlocks({ metadata }: LastmileError): Block[] {
  const { role, add_methods: methods } = metadata;
  if (role === undefined || methods === undefined) return [];
  const list = code(methods.replaceAll(',', ', '));
  return [paragraph(['Ask an operator to add these methods to the role ', code(role), ': ', list])];
}
