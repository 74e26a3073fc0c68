/**
 * A client for Bascule. Start with {@link bascule.client.Client}. The messages and stubs are in {@code bascule.v1},
 * {@code bascule.admin.v1} and {@code bascule.iam.v1}.
 */
package bascule.client;
