package bascule.client;

/** When a call is safe to repeat. */
public enum Repeat {
    /** Also if its outcome is unknown. For reads, deletions, and changes with a {@code request_id}. */
    FREELY,
    /** Only if it certainly had no effect. For PutEvents, SendMessage, and changes without a {@code request_id}. */
    IF_REFUSED
}
