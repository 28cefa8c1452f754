/** Defines the content of a console view or a report. Every string is plain text, which the renderers escape. */

import type { CommandLine } from '../../base/command-hint.ts';
import type { Advice, Text } from '../../common/advice.ts';

/** Text with a link to a console address, such as `/search?workload=…`. A report shows only the text. */
export interface Link {
  readonly text: string;
  readonly href?: string | undefined;
  /** An identifier, shown in a monospaced font unless it resembles a command. */
  readonly code?: boolean;
  readonly tone?: Tone | undefined;
}

/** Cites an audit entry by its leaf index. */
export interface Citation {
  readonly leaf: number;
  /** The entry's log, if the document covers several. */
  readonly log?: string | undefined;
}

export type Tone = 'good' | 'warning' | 'bad';

export type Inline = string | Link | Citation | Advice | readonly Inline[];

export interface Stat {
  readonly label: string;
  readonly value: number | string;
  /** Such as the change from the previous period. */
  readonly note?: string | undefined;
  readonly href?: string | undefined;
  readonly tone?: Tone | undefined;
}

/** Counts per interval, stacked by series. Times are Unix milliseconds. */
export interface Timeline {
  readonly type: 'timeline';
  readonly series: readonly { readonly name: string; readonly tone?: Tone | undefined }[];
  readonly stepMs: number;
  /** Every interval of the period, oldest first. `values` follows `series`. */
  readonly intervals: readonly {
    readonly start: number;
    readonly values: readonly number[];
    readonly href?: string;
  }[];
  readonly markers?: readonly { readonly at: number; readonly label: string; readonly href?: string }[];
  /** The markers' name in the legend. Defaults to "Findings". */
  readonly markerName?: string;
  /** Shown if every count is zero. */
  readonly empty?: string;
}

/** Shown only in the console. A form with a `file` field is posted, and submits itself when a file is dropped on it. */
export interface Form {
  readonly type: 'form';
  readonly action: string;
  readonly submit: string;
  readonly fields: readonly {
    readonly name: string;
    readonly label: string;
    readonly input?: 'text' | 'file' | 'hidden';
    readonly value?: string | undefined;
    readonly placeholder?: string;
    /** Makes the field a menu. `''` is shown as "any". */
    readonly options?: readonly string[];
    /** Says what is wrong with `value`, and is shown beside the field. */
    readonly error?: Inline | undefined;
  }[];
}

export type Block =
  | { readonly type: 'text'; readonly text: Inline }
  /** A state that the reader must not miss, such as an incomplete answer. */
  | { readonly type: 'notice'; readonly tone: Tone; readonly text: Inline }
  | { readonly type: 'stats'; readonly stats: readonly Stat[] }
  | { readonly type: 'fields'; readonly fields: readonly (readonly [name: string, value: Inline])[] }
  | { readonly type: 'list'; readonly items: readonly Inline[] }
  | {
      readonly type: 'table';
      readonly columns: readonly string[];
      readonly rows: readonly (readonly Inline[])[];
      /** Shown instead of a table without rows. */
      readonly empty: string;
    }
  /** A ranking, drawn as horizontal bars. */
  | {
      readonly type: 'bars';
      readonly bars: readonly { readonly label: Inline; readonly value: number; readonly href?: string }[];
      readonly empty: string;
    }
  | Timeline
  | Form
  /** A shell command to copy. Its words are already quoted. */
  | { readonly type: 'command'; readonly purpose: Inline; readonly command: CommandLine }
  /** Preformatted text that is collapsed at first, such as a receipt or an entry's JSON. */
  | { readonly type: 'details'; readonly summary: string; readonly text: string };

export interface Section {
  readonly title?: string;
  readonly blocks: readonly Block[];
  /** Shares its row with the next half-width section on a wide screen. */
  readonly half?: boolean;
}

export interface Document {
  readonly title: string;
  readonly subtitle?: Inline;
  /** The reasons why the content is incomplete. The renderers put them first. */
  readonly gaps: readonly Text[];
  readonly sections: readonly Section[];
  /** Gives a long page of the console a row of links to its sections, above the first that has a title. */
  readonly hasContents?: boolean;
}
