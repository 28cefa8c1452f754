/** Switches between the views of the approvals page, and shows its messages. */

import { capitalised, node } from './request.ts';
import { element } from './wire.ts';

const VIEWS = ['loading', 'sign-in', 'list', 'approval'] as const;

/** Showing the present view again moves neither the focus nor the scroll position. */
export function show(view: (typeof VIEWS)[number]): void {
  const section = element(`${view}-view`, HTMLElement);
  if (!section.hidden) return;
  for (const name of VIEWS) setVisible(`${name}-view`, name === view);
  // Move focus to the new view for keyboard and screen reader users.
  section.querySelector('h1')?.focus();
  window.scrollTo(0, 0);
}

export function setVisible(id: string, isVisible: boolean): void {
  element(id, HTMLElement).hidden = !isVisible;
}

/** Unlike `disabled`, this keeps the focus on the button. Its handler must make the same check. */
export function setUsable(id: string, isUsable: boolean): void {
  element(id, HTMLElement).setAttribute('aria-disabled', String(!isUsable));
}

/** Leaves equal content alone, so that a refresh keeps a selection, and keeps the focus on a link that moved. */
export function fill(id: string, ...children: readonly (Node | string)[]): void {
  const parent = element(id, HTMLElement);
  const next = parent.cloneNode(false) as HTMLElement;
  next.append(...node('div', '', ...children).childNodes);
  // The person may have opened a section since.
  const isOpen = parent.querySelector('details')?.open === true;
  if (isOpen) next.querySelector('details')?.setAttribute('open', '');
  if (next.isEqualNode(parent)) return;
  const focused = parent.querySelector('a:focus')?.getAttribute('href');
  parent.replaceChildren(...next.childNodes);
  const links = [...parent.querySelectorAll('a')];
  links.find((link) => link.getAttribute('href') === focused)?.focus({ preventScroll: true });
}

export function linkTo(id: string, className: string, ...children: readonly (Node | string)[]): HTMLElement {
  const link = node('a', className, ...children);
  link.setAttribute('href', `#${id}`);
  return link;
}

/** Shows the result of something that the person did. */
export function showMessage(text: string): void {
  fill('message', text);
  if (text !== '') revealNotices();
}

/** Shows why the page cannot read the state. It does not scroll, because the person may be reading or typing. */
export function showProblem(text: string): void {
  fill('problem', text);
}

/** On a phone, the button that caused a notice can be several screens below it. */
export function revealNotices(): void {
  element('notices', HTMLElement).scrollIntoView({ block: 'nearest' });
}

export function sentenceOf(error: unknown): string {
  const text = capitalised(error instanceof Error ? error.message : String(error));
  return text.endsWith('.') ? text : `${text}.`;
}
