/** Runs the view for an address, and renders its document or its failure with the console's navigation. */

import type { History } from '../audit/history/history.ts';
import { textsOf } from '../audit/history/verdict.ts';
import type { NamedLog } from '../audit/query/multi-log.ts';
import type { LogQueries } from '../audit/query/queries.ts';
import type { CommandOptions } from '../base/command-hint.ts';
import type { Text } from '../common/advice.ts';
import { EXIT } from '../common/errors/cli-error.ts';
import { notice, paragraph } from '../evidence/document/builders.ts';
import type { Document, Inline } from '../evidence/document/document.ts';
import { renderHtml } from '../evidence/document/html.ts';
import { html, relative } from '../evidence/document/markup.ts';
import { hintText, messageText } from '../evidence/document/message.ts';
import { formPage } from './form-page.ts';
import { NAMED_VIEWS } from './name-fields.ts';
import { tidyParameters } from './parameters.ts';
import { readOnly } from './read-only.ts';
import { withResolvedNames } from './resolve-names.ts';
import { ROUTES } from './routes.ts';
import { InputError } from './views/input-error.ts';
import {
  PERIOD_PARAMETERS,
  periodChooser,
  periodForm,
  periodOf,
  withPeriod,
  withPresentPeriod,
} from './views/period.ts';
import { UPLOAD_SCRIPT, type Upload } from './views/upload.ts';
import type { ReadClient } from './views/view.ts';

interface Failure {
  readonly exitCode: number;
  readonly message: string;
  readonly reason?: string;
  readonly advice?: string | readonly string[] | undefined;
}

export interface Backend {
  /**
   * Connects for one page, so a restarted broker or a renewed identity needs only a reload. `onCaveat` receives the
   * reason why a response may be incomplete.
   */
  withClient<T>(
    use: (client: ReadClient, history: History) => Promise<T>,
    onCaveat: (caveat: string) => void,
  ): Promise<T>;
  /** Describes an error as a failed command would. Returns undefined for a bug. */
  failureOf(error: unknown): Failure | undefined;
  /** Added to every suggested command. */
  readonly commandOptions: CommandOptions;
}

export interface Page {
  readonly status: number;
  readonly body: string;
}

const PARENTS: Readonly<Record<string, string>> = {
  '/finding': '/findings',
  '/find': '/search',
  '/entry': '/search',
};
const NAVIGATION = {
  '/': 'Overview',
  '/alarms': 'Alarms',
  '/workload': 'Workloads',
  '/key': 'Keys',
  '/access': 'Access',
  '/findings': 'Findings',
  '/impact': 'Impact',
  '/search': 'Search',
};
const WITHOUT_PERIOD = ['/alarms', '/entry', '/finding', '/find'];

/** Adds the two features that need a script: copying a command and dropping a file. */
export const SCRIPT: string = `
for (const button of document.querySelectorAll('.command button')) {
  const command = button.previousElementSibling;
  button.hidden = false;
  button.onblur = () => { button.textContent = 'Copy'; };
  button.onclick = () => navigator.clipboard.writeText(command.textContent).then(
    () => { button.textContent = 'Copied'; }, () => getSelection().selectAllChildren(command));
}
${UPLOAD_SCRIPT}`;

export async function renderPage(
  backend: Backend,
  path: string,
  given: URLSearchParams,
  upload?: Upload,
): Promise<Page> {
  const { commandOptions } = backend;
  const params = tidyParameters(path, given);
  const typed = [...params.values(), upload?.name ?? ''];
  const address = (href: string): string => withPeriod(href, params);
  let scope = '';
  const page = (status: number, document: Document): Page => {
    const tabs = Object.entries(NAVIGATION).map(
      ([to, label]) =>
        html`<a href="${relative(withPresentPeriod(to, params))}"${to === (PARENTS[path] ?? path) && html` aria-current="page"`}>${label}</a>`,
    );
    const navigation = html`<a class="skip" href="#content">Skip to content</a><nav aria-label="Views">${tabs}</nav><small>Read-only console${scope}</small>`;
    const controls = html`${status !== 404 && !WITHOUT_PERIOD.includes(path) && periodChooser(path, params)}`;
    const gapText = (gap: Text): Inline => messageText(gap, typed);
    return {
      status,
      body: renderHtml(document, { navigation, controls, script: SCRIPT, commandOptions, address, gapText }),
    };
  };
  const view = ROUTES.get(path);
  if (view === undefined) return page(404, problem('Page not found', `The console has no view at ${path}.`));
  try {
    const period = periodOf(WITHOUT_PERIOD.includes(path) ? new URLSearchParams() : params, Date.now());
    const read = (client: ReadClient, history: History) => {
      const show = (log: LogQueries, { length }: readonly NamedLog[]) => {
        if (history.isMerged) scope = `, ${length} ${length === 1 ? 'broker' : 'brokers'}`;
        return withResolvedNames(path, view, { client: readOnly(client), log, period, params, upload });
      };
      return history.ask(show, { about: 'selected-brokers' });
    };
    const caveats: string[] = [];
    const { found, gaps } = await backend.withClient(read, (caveat) => caveats.push(caveat));
    return page(200, { ...found, gaps: [...caveats, ...textsOf(gaps), ...found.gaps] });
  } catch (error) {
    const failure = backend.failureOf(error);
    if (failure === undefined) throw error;
    return page(...failurePage(error, failure, path, params, typed));
  }
}

/** @param typed the user's own texts, which the message may quote */
function failurePage(
  error: unknown,
  report: Failure,
  path: string,
  params: URLSearchParams,
  typed: readonly string[],
): [status: number, document: Document] {
  const { exitCode, reason } = report;
  const message = report.message.replaceAll('\n', ' ');
  const [status, title] = stateOf(exitCode, reason);
  const text = messageText(reason === undefined ? message : `${reason}: ${message}`, typed);
  // The broker's hint for an invalid request refers to a command's options.
  const advice = reason === 'REQUEST_INVALID' ? '' : [report.advice ?? []].flat().join('; ');
  const input = error instanceof InputError ? error : undefined;
  const form = status === 400 ? formFor(path, input) : undefined;
  if (form === undefined) return [status, problem(title, text, advice, typed)];
  const whole = advice === '' ? text : [text, ': ', hintText(advice, typed)];
  return [
    status,
    formPage(form, params, [{ parameter: input?.parameter, value: input?.value, text: whole }]),
  ];
}

function formFor(path: string, input: InputError | undefined): Parameters<typeof formPage>[0] | undefined {
  if (input === undefined || !PERIOD_PARAMETERS.includes(input.parameter)) return NAMED_VIEWS.get(path);
  return { title: 'Choose a period', form: (params) => periodForm(path, params) };
}

function stateOf(exitCode: number, reason = ''): [status: number, title: string] {
  if (exitCode === EXIT.unreachable) return [503, 'The broker is not responding'];
  if (reason === 'SVID_EXPIRED') return [403, 'Your identity has expired'];
  if (reason === 'POLICY_DENIED') return [403, 'Your role does not allow this view'];
  if (exitCode === EXIT.usage || reason === 'REQUEST_INVALID') return [400, 'The request is not valid'];
  return [502, 'This view is not available'];
}

export function problem(
  title: string,
  message: Inline,
  advice = '',
  typed: readonly string[] = [],
): Document {
  const next = advice === '' ? [] : [paragraph(['Next: ', hintText(advice, typed)])];
  return { title, gaps: [], sections: [{ blocks: [notice('bad', message), ...next] }] };
}
