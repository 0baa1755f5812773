import type { LimitAnswer, Problem } from "./types.gen.js";

/** Sluice has refused the call itself: the service's key, its scopes or its limit, or the input. */
export class SluiceError extends Error {
  override readonly name = "SluiceError";
  /** A stable code for programs to check. It is empty if the response came from a proxy. */
  readonly code: string;
  // The status stays in here. Express and Fastify would send an error's own status to the service's client.
  readonly problem: Problem;

  constructor(problem: Problem) {
    let text = `sluice: ${problem.status} ${problem.code || problem.title}: ${problem.detail}`;
    for (const { field, detail } of problem.errors ?? []) text += `; ${field} ${detail}`;
    if (problem.code === "rate_limit_exceeded") {
      text += " (this concerns the service's own key: if it is valid, raise its limit with `sluice key set-limit`)";
    }
    super(text);
    this.code = problem.code;
    this.problem = problem;
  }
}

/** Waiting cannot get a check allowed: its limit is 0, or its balance is empty. */
export class RefusedError extends Error {
  override readonly name = "RefusedError";
  readonly answer: LimitAnswer;

  constructor(answer: LimitAnswer) {
    super(`sluice: the check is refused, and waiting does not help: ${answer.code}`);
    this.answer = answer;
  }
}

/** Every attempt ended with a network error, a timeout or a status of 500 or above. The call may have taken effect. */
export class UnavailableError extends AggregateError {
  override readonly name = "UnavailableError";
  /** True if a retry could have had the call's effect again. Other nodes may be working, so do not treat it as an outage. */
  readonly notRepeated: boolean;

  constructor(failures: Error[], notRepeated = false) {
    const reasons = failures.map((failure) => failure.message);
    if (notRepeated) reasons.push("the call may have taken effect, so it was not repeated");
    super(failures, `sluice: no node can decide; ${reasons.join("; ")}`);
    this.notRepeated = notRepeated;
  }
}
