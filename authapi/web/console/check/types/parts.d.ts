// The types that the console's modules share.

type View = import('preact').VNode<any> | string | number | boolean | null | undefined | View[];
type Tone = 'good' | 'warn' | 'bad';
type Query = Record<string, string | number | boolean | null | undefined>;
type Values = Record<string, string>;
type Place = { page: string; id: string; query: Values };
type Failure = import('../../static/api.js').Failure;
type Page<T> = { data: T[]; next_cursor: string | null };
type Loaded<T> = { data?: T; error?: Failure };
type List<T> = Loaded<T[]> & { number: number; next?: () => void; previous?: () => void };
type Column<T> = false | [label: string, width: number, cell: (row: T) => View, look?: 'number' | 'wide'];
type Field = { label: string; name: string; value?: string; hint?: string; options?: Values; suggestions?: string[]; rows?: number; [attribute: string]: unknown };

/** A request that has not been sent yet. */
interface Call<T> {
  /** `hear` gets the warnings that a command would print, or "", and the response's status. */
  send(hear?: (warnings: string, status: number) => void): Promise<T>;
  file(): Promise<Blob>;
  curl(): string;
}

interface Change<T> {
  title: string;
  /** The text of the button. */
  action: string;
  effect?: string;
  body?: View;
  danger?: boolean;
  /** What the user has to type first. */
  confirm?: string;
  call(values: Values): Call<T>;
  /** Without a command, the dialog shows the call as curl would make it. */
  command?(values: Values): string | false;
  /** A text closes the dialog and is announced. Anything else is shown in the dialog. */
  done(answer: T, status: number): View | Promise<View>;
}

/** If the values are rates, `counts` has the events of each step. */
type Line = { name: string; color: string; values: (number | null)[]; counts?: (number | null)[] };

interface Plot {
  title: string;
  unit: string;
  /** In Unix seconds. */
  times: number[];
  lines: Line[];
  bars?: boolean;
  /** The values cannot be added, so the legend shows the highest. */
  peaks?: boolean;
  /** The vertical axis reaches at least this value. */
  least: number;
  ifEmpty: string;
  controls?: View;
  format(value: number): string;
  tick(milliseconds: number): string;
  when(milliseconds: number): string;
}
