/** Queries and lookups that fall back to a partial response. A page that shows their data must show their warnings too. */
import { get, post, RequestError, type Answer, type Parameters } from "./client";

/** The errors of a read that waits in vain for a leader or a replica. */
const LACKS_QUORUM = /no quorum|leader|replica|^worker /;

const orPartial = (send: typeof post) => async <T>(path: string, parameters: Parameters = {}, signal?: AbortSignal): Promise<Answer<T>> => {
  try {
    return await send<T>(path, parameters, signal);
  } catch (error) {
    if (!(error instanceof RequestError && error.status === 503 && LACKS_QUORUM.test(error.message))) throw error;
    return send<T>(path, { ...parameters, partial_response: "true" }, signal);
  }
};

export const getOrPartial = orPartial(get);
export const postOrPartial = orPartial(post);

export const isAboutPartialResponse = (warning: string) => warning.startsWith("partial response");
