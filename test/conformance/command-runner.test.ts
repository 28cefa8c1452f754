/** Keeps commands from going around the runner, and responses from being cut short without its notice. */

import { Command } from 'commander';
import protobuf from 'protobufjs';
import { expect, test, vi } from 'vitest';
import { buildProgram } from '../../broker/cli/program.ts';
import { cutObserver } from '../../broker/cli/runner/broker-cuts.ts';
import { declaredMethods, messageType } from '../../broker/proto/codec.ts';

const pathOf = (command: Command): string =>
  command.parent ? `${pathOf(command.parent)} ${command.name()}`.trim() : '';

test('each command with connection options is declared through the runner', async () => {
  const callers = new Map<Command, string>();
  using _action = vi.spyOn(Command.prototype, 'action').mockImplementation(function () {
    callers.set(this, new Error().stack);
    return this;
  });
  await buildProgram({ stdout: {}, stderr: {}, stdin: {}, env: {}, cwd: '/' });
  const connecting = [...callers.keys()].filter(({ options }) =>
    ['--as', '--trust-bundle'].every((flag) => options.some(({ long }) => long === flag)),
  );
  expect(connecting.map(pathOf)).toEqual(expect.arrayContaining(['sign', 'audit query', 'keys list']));
  const others = connecting.filter((command) => !callers.get(command).includes('cli/runner/runner.ts'));
  expect(others.map(pathOf), 'declare it with commandsOf').toEqual([]);
});

/** Matches the names, in snake case, that say that a response lacks something. */
const CUT_FIELD =
  /(^|_)(omitted|truncated|more|continue|continuation|page_token|next_page|cursor|left_off|left_out|remaining|incomplete|partial|capped|skipped|unlisted|has_others)(_|$)/;

const POSITION = 'a position in an endless stream';
const QUERY =
  'commands ask for a few entries on purpose; `firstEntries` and `allPages` continue a short page';
const GAINS = 'an undecided comparison, which policy-gains.ts prints as the first gain';

/** The fields with such a name that the runner does not report, and why. */
const UNREPORTED: Record<string, string> = {
  'QueryResponse.continueBefore': QUERY,
  'QueryResponse.continueFrom': QUERY,
  'CertificateStatus.omitted': 'most callers show no such list; status/due-limit.ts reports it for the rest',
  'ListKeyConsumersResponse.hasOthers': '`keys consumers` reports it, and no other command lists them',
  'TailResponse.continueFrom': POSITION,
  'ListApprovalsResponse.cursor': POSITION,
  'WatchResponse.cursor': POSITION,
  'WatchKeysResponse.cursor': POSITION,
  'WatchKeysResponse.leftOff': '`keys watch` never ends, so it prints this at once',
  'GetTrailResponse.nextPageToken': 'a bundle without its last page does not verify',
  'ReadTileResponse.remaining': 'the rest of a file, which does not verify without it',
  'ListTokenObjectsResponse.cursor': 'a search stops at its match, and `inventory` reads every page',
  'GetReadmissionResponse.cursor': '`tokens readmit` reads every page, or says why it could not',
  'CheckPolicyResponse.omittedWarnings': '`policy check` reports it, and other commands read only the errors',
  'Approval.moreRejections': '`approvals show` and `approve` count them, and a list names only the latest',
  'PolicyGains.isIncomplete': GAINS,
  'PublicationStatus.leftOut': 'a whole list of the keys that are not published',
  'GetOutstandingResponse.historyIncomplete': 'a gap, which sets the exit code',
};

/** Yields each such field at any depth, with a message in which only that field is set. */
function* cutFields(type: protobuf.Type, parents: protobuf.Type[] = []) {
  if (parents.includes(type)) return;
  for (const { name, repeated, resolvedType } of type.fieldsArray) {
    const holding = (value) => type.create({ [name]: repeated ? [value] : value });
    const snakeCase = name.replace(/[A-Z]/g, '_$&').toLowerCase();
    if (CUT_FIELD.test(snakeCase)) yield { field: `${type.name}.${name}`, message: holding(1) };
    if (!(resolvedType instanceof protobuf.Type)) continue;
    for (const { field, message } of cutFields(resolvedType, [...parents, type])) {
      yield { field, message: holding(message) };
    }
  }
}

test('the runner reports each field that cuts a response short', () => {
  const unreported = new Set<string>();
  for (const { service, name, responseType } of declaredMethods()) {
    for (const { field, message } of cutFields(messageType(responseType))) {
      const omissions = [];
      cutObserver((omission) => omissions.push(omission))(`${service}.${name}`, {}, message);
      if (omissions.length === 0) unreported.add(field);
    }
  }
  const advice = 'add its RPC to broker/cli/runner/broker-cuts.ts';
  expect([...unreported].sort(), advice).toEqual(Object.keys(UNREPORTED).sort());
});
