// What the programs share.

export const password = "seven lamps by the tide";

/** A user name that nobody has. */
export const name = (client: string) => `${client}-${Date.now().toString(36)}`;

/** The data of an answer, which has to be there. */
export function expect<T>(answer: { data?: T; error?: unknown }): T {
  if (answer.data === undefined) {
    throw new Error(`refused: ${JSON.stringify(answer.error)}`);
  }
  return answer.data;
}
